package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing/fstest"
)

// testAgentsRemedies follows the advice in the refusals that need a cluster.
func (e engineer) testAgentsRemedies() {
	for _, c := range []struct{ refused, remedy, accepted string }{
		{"-template jobspc", `available templates: .*\b(jobspec)\b`, "-template $1"},
		{"-tier prod", `valid tiers are .*\b(production)\b`, "-tier $1"},
		{"-gpus 6 -nodes 6", `without -nodes, it would fit with (-gpus-per-node \d+)`, "-gpus 6 $1"},
	} {
		must(e.t, os.WriteFile(filepath.Join(e.project, "edited"), []byte(c.refused), 0o644))
		_, stderr := e.requireRun(1, strings.Fields(c.refused+" -- true")...)
		remedy := regexp.MustCompile(c.remedy)
		groups := remedy.FindStringSubmatchIndex(stderr)
		if groups == nil || strings.Contains(stderr, "uploaded") {
			e.t.Fatalf("%s: want a refusal with %q before the upload, got:\n%s", c.refused, c.remedy, stderr)
		}
		e.requireRun(0, strings.Fields(string(remedy.ExpandString(nil, c.accepted, stderr, groups))+" -- true")...)
	}
}

// artifactJob had its files in artifact blocks. Its format argument is the command.
const artifactJob = `
job "artifact" {
  type = "batch"
  meta {
    gangd_files         = "start.sh,conf,output"
    gangd_infra_retries = "0"
  }
  group "g" {
    task "t" {
      driver = "exec"
      config {
        command = %q
      }
      template {
        destination = "local/conf/rendered"
        data        = "rendered\n"
      }
      resources {
        device "nvidia/gpu" {}
      }
    }
  }
}`

// testFilesReplaceArtifacts expects the files of gangd_files where Nomad would put artifacts.
func (e engineer) testFilesReplaceArtifacts() {
	dir := e.t.TempDir()
	must(e.t, os.CopyFS(dir, fstest.MapFS{
		"start.sh":      {Data: []byte("#!/bin/sh -e\ncat $GANGD_FILES_DIR/conf/uploaded >local/conf/uploaded\ncat local/conf/uploaded /local/conf/rendered \"$GANGD_FILES_DIR/output\" >seen")},
		"conf/uploaded": {Data: []byte("uploaded\n")},
		"output":        {Data: []byte("a name that gangd uses\n")},
	}))
	job := filepath.Join(dir, "job.nomad.hcl")
	submitter := *e.testCluster
	submitter.env = append(e.env[:len(e.env):len(e.env)], "PATH="+e.bin+":"+os.Getenv("PATH"))
	for _, command := range []string{"local/start.sh", "start.sh", "${GANGD_FILES_DIR}/start.sh"} {
		must(e.t, os.WriteFile(job, fmt.Appendf(nil, artifactJob, command), 0o644))
		results := filepath.Join(e.t.TempDir(), "results")
		submitter.run("gangd", "submit", "-o", results, job)
		requireSubstrings(e.t, e.readFile(results, "seen"), "uploaded\nrendered\na name that gangd uses")
		if links, _ := filepath.Glob(filepath.Join(results, "[^.]*")); len(links) != 1 {
			e.t.Errorf("%s: the output has %q, want only the file that the job wrote", command, links)
		}
	}
}
