package e2e

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/sim/soak"
)

const (
	generatedPort = 12000
	casesPerBatch = 20
)

var (
	generatedCases   = flag.Int("generated.cases", casesPerBatch, "how many cases TestCoreGeneratedRuns generates")
	generatedRelease = flag.Bool("generated.release", false, "run TestCoreGeneratedRuns against the previous release, from make release-binaries")
)

// batchFaults repeat in this order. `make test` runs only the first.
var batchFaults = []batchFault{{failover: true, outage: true}, {}, {failover: true}, {outage: true}}

// generatedSuite holds the seed and the files that all batches share.
type generatedSuite struct {
	seed uint64
	// dir holds the program, and a directory for each case.
	dir     string
	program string
}

// TestCoreGeneratedRuns checks that a program runs once, and that nothing it wrote is lost. Each case is a generated
// program with a generated ending. The expected results are derived from the program's own journal.
//
//	go test ./e2e -timeout 30m -run TestCoreGeneratedRuns -generated.cases 500
func TestCoreGeneratedRuns(t *testing.T) {
	waitInQueue(t)
	suite := newGeneratedSuite(t)
	c := startGeneratedCluster(t)
	for first := 0; first < *generatedCases; first += casesPerBatch {
		number := first / casesPerBatch
		plans := planBatch(suite.seed, number, casesPerBatch)
		plans = plans[:min(len(plans), *generatedCases-first)]
		t.Run(fmt.Sprint("batch-", number), func(t *testing.T) {
			batch := generatedBatch{generatedSuite: suite, fault: batchFaults[number%len(batchFaults)]}
			batch.run(c.with(t), t, first, plans)
		})
	}
}

func newGeneratedSuite(t *testing.T) *generatedSuite {
	dir, err := os.MkdirTemp("/mnt", "gangd-generated-") // not in /tmp, because each tenant has a private /tmp
	must(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	must(t, os.Chmod(dir, 0o755))
	must(t, os.CopyFS(dir, os.DirFS("testdata/generated")))
	return &generatedSuite{seed: soak.Seed(t), dir: dir, program: filepath.Join(dir, "program.py")}
}

func startGeneratedCluster(t *testing.T) *testCluster {
	bin, err := filepath.Abs("../.bin")
	if *generatedRelease {
		bin, err = filepath.Abs(filepath.Join("..", releaseBinaries))
	}
	must(t, err)
	noVideos := filepath.Join(t.TempDir(), "videos.hcl")
	must(t, os.WriteFile(noVideos, nil, 0o644))

	c := startCluster(t, clusterOptions{basePort: generatedPort, clients: len(victimNodes) + len(otherNodes), vars: map[string]string{
		"bin_dir": bin, "videos": noVideos, "lane_idle": "5m", "protected": "1ms", "heartbeat_grace": "60s",
	}})
	c.bin = bin
	c.unprivilegedUser()
	c.env = append(c.env, "PATH="+bin+":"+os.Getenv("PATH")) // gangd submit runs nomad
	c.run("nomad", "job", "run", "-detach", "jobspecs/jobspec/jobspec.nomad.hcl")
	return c
}

// repeatCommand returns the command that runs one case alone, with the fault of its batch.
func (s *generatedSuite) repeatCommand(testName string) string {
	pattern := "^" + strings.ReplaceAll(testName, "/", "$/^") + "$"
	command := fmt.Sprintf("RAPID_SEED=%d go test ./e2e -count=1 -run '%s' -generated.cases %d", s.seed, pattern, *generatedCases)
	if *generatedRelease {
		command += " -generated.release"
	}
	return command
}
