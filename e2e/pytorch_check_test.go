package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/check"
)

func init() { pytorchSubtests = append(pytorchSubtests, subtest{name: "check", run: testClusterCheck}) }

// checkFaults is the directory from which jobspecs/check/testdata/faulty.py reads its faults.
type checkFaults struct {
	t   testing.TB
	dir string
}

// registerCheck registers the template of `gangd check`, with an interpreter that can inject faults.
func (c *testCluster) registerCheck() checkFaults {
	f := checkFaults{c.t, c.t.TempDir()}
	python := filepath.Join(f.dir, "python")
	script := fmt.Sprintf("#!/bin/sh\nexec %q %q %q \"$@\"\n", torchPython(c.t), filepath.Join(c.root, "jobspecs/check/testdata/faulty.py"), f.dir)
	must(c.t, os.WriteFile(python, []byte(script), 0o755))
	c.run("nomad", "job", "run", "-detach", "-var", "python="+python, "-var", "user=", c.writeFile("check.nomad.hcl", c.run("gangd", "check", "-print-template")))
	return f
}

// inject starts a fault, such as "wrong" or "slow", on a GPU's UUID or a node's name. It also affects warm lanes.
func (f checkFaults) inject(fault, target string) (repair func()) {
	path := filepath.Join(f.dir, fault+"."+target)
	must(f.t, os.WriteFile(path, nil, 0o644))
	return func() { must(f.t, os.Remove(path)) }
}

// check runs `gangd check`, and requires exactly the given findings, each in the form "TEST NODE... UUID...".
func (c *testCluster) check(want []string, args ...string) (report check.Report, output string) {
	c.t.Helper()
	path := filepath.Join(c.t.TempDir(), "report.json")
	output, failed := c.tryRun("gangd", append([]string{"check", "-report", path}, args...)...)
	data, err := os.ReadFile(path)
	if err != nil {
		c.t.Fatalf("%v\n%s", err, output)
	}
	must(c.t, json.Unmarshal(data, &report))
	var got []string
	for _, f := range report.Findings {
		got = append(got, strings.Join(slices.Concat([]string{f.Test}, f.Nodes, f.GPUs), " "))
	}
	if !slices.Equal(got, want) || (failed == nil) != (len(want) == 0) {
		c.t.Fatalf("findings %q and exit %v, want %q\n%s", got, failed, want, output)
	}
	return report, output
}

func testClusterCheck(t *testing.T, c *testCluster) {
	faults := c.registerCheck()
	report, output := c.check(nil)
	for _, n := range report.Nodes {
		for _, s := range []check.Status{n.Compute(), n.AllReduce.Status, n.Network, n.Checkpoint.Status, n.Resume.Status, n.BlobStore} {
			if s != check.OK || len(report.Nodes) != 2 || n.Versions["torch"] == "" {
				t.Fatalf("not everything was tested:\n%s", output)
			}
		}
	}
	node := report.Nodes[1]
	repair := faults.inject("wrong", node.GPUs[5].UUID)
	c.check([]string{"compute " + node.Name + " " + node.GPUs[5].UUID}, "-node", node.Name)
	repair()

	if scaled(false, true) {
		slow := "slow_gpu " + node.Name
		for _, g := range node.GPUs {
			slow += " " + g.UUID
		}
		for fault, want := range map[string]string{"slow": slow, "cut": "connect " + report.Nodes[0].Name + " " + node.Name} {
			repair := faults.inject(fault, node.Name)
			c.check([]string{want})
			repair()
		}
	}
}
