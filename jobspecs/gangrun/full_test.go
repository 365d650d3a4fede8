//go:build full

package gangrun

import (
	"flag"
	"testing"

	"github.com/gangd/gangd/jobspecs/pythontest"
)

var everything = flag.Bool("everything", false, "add the long cases, such as a hundred clean runs of the verification")

// pytestWithExtras runs a directory's tests in an environment that pip has made from the package's declared requirements.
func pytestWithExtras(t *testing.T, directory string) {
	t.Helper()
	script := pytest
	if *everything {
		script = "GANGD_EVERYTHING=1 " + pytest
	}
	t.Log(runShell(t, "gangrun", script, directory))
}

func TestTraining_Gangrun(t *testing.T) {
	t.Parallel()
	pytestWithExtras(t, "tests/pytorch")
}

// realTorch is the environment with PyTorch.
const realTorch torchEnv = "torch"

func TestTraining_Protocol(t *testing.T) {
	t.Run("EveryStepResumesToTheSameVideo", func(t *testing.T) { testEveryStepResumesToTheSameVideo(t, realTorch) })
	t.Run("AHundredWarmRunsEqualColdOnes", func(t *testing.T) { testAHundredWarmRunsEqualColdOnes(t, realTorch) })
	t.Run("CheckpointRoundTrip", func(t *testing.T) { testCheckpointRoundTrip(t, realTorch) })
	t.Run("Standalone", func(t *testing.T) { testStandalone(t, realTorch) })
}

func TestVideoModels_Gangrun(t *testing.T) {
	t.Parallel()
	pythontest.DependOn(t, "../../docs/reference", "../diffusers")
	for _, name := range []string{"pipelines", "runner"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			pytestWithExtras(t, "tests/"+name)
		})
	}
}

func TestEngines_Gangrun(t *testing.T) {
	t.Parallel()
	pythontest.DependOn(t, "../engines")
	pytestWithExtras(t, "tests/engine")
}
