package e2e

import (
	"flag"
	"fmt"
	"slices"
	"testing"
	"time"
)

// queues lists the tests that start a cluster, in two queues of about equal duration. Two clusters saturate two
// cores. More would finish no sooner, and their ranks, which share one CPU weight per node, would miss deadlines. The
// order is fixed, so that the same tests overlap in every run, and those that start PyTorch never do. Tests that use
// the same ports must be in the same queue.
var queues = [][]string{
	{
		"TestCoreLanes", "TestCoreInstall", "TestCoreDevWithSudo", "TestCoreRealGPUs", "TestCoreFailover",
		"TestPyTorch", "TestFrameworks", "TestRunFrameworks", "TestDailyLoop", "TestLanes", "TestBrowser", "TestVideoModels", "TestManual", "TestClassifier", "TestSGLang", "TestWeights",
		"TestLaunchers", "TestChaos", "TestLocalSaves", "TestNoFalseAlarm",
	},
	{
		"TestCoreGangs", "TestCoreStoredData", "TestCoreGeneratedRuns",
		"TestGangs", "TestDisturbances", "TestAutoscaling", "TestTenants", "TestEngines", "TestRestore", "TestRelease", "TestJobspecs",
		"TestImages", "TestPythonPackage", "TestRollouts", "TestProduction", "TestHosts", "TestWhatIf",
	},
}

// exclusiveTests lists the tests that must not overlap with another cluster, because they assert on timing, or hang a
// mount that the other cluster would see.
var exclusiveTests = []string{"TestContainment", "TestUnattended"}

// testEnded has a channel for each selected test, which is closed when that test ends. All are added before any test
// returns from t.Parallel.
var testEnded = make(map[string]chan struct{})

// minParallel is the lowest -parallel that is used. A test counts toward that limit while it waits in its queue, so
// with fewer places than tests, the first of a queue might never start. The other places are for parallel subtests.
var minParallel = len(slices.Concat(queues...)) + 8

func TestMain(m *testing.M) {
	flag.Parse()
	parallel := flag.Lookup("test.parallel").Value.(flag.Getter)
	if err := parallel.Set(fmt.Sprint(max(parallel.Get().(int), minParallel))); err != nil {
		panic(err)
	}
	m.Run()
}

// waitInQueue makes a top-level test parallel, and returns when the earlier tests in its queue have ended. Call it
// first in the test, so that the next test starts after this one's cluster is destroyed.
func waitInQueue(t *testing.T) {
	if slices.Contains(exclusiveTests, t.Name()) {
		return // parallel tests continue only after all others have ended
	}
	i := slices.IndexFunc(queues, func(queue []string) bool { return slices.Contains(queue, t.Name()) })
	if i < 0 {
		t.Fatal("add this test to one of the queues in schedule_test.go")
	}
	ended := make(chan struct{})
	testEnded[t.Name()] = ended
	t.Cleanup(func() { close(ended) })
	t.Parallel()
	since := time.Now()
	for _, name := range queues[i][:slices.Index(queues[i], t.Name())] {
		if earlier, selected := testEnded[name]; selected {
			<-earlier
		}
	}
	t.Attr("queued", time.Since(since).String())
}
