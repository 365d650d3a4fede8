package e2e

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

var (
	imagesLayers = flag.String("images.layers", "", "directory of the base layers of BenchmarkImages, from .tools/bench-image")
	imagesPort   = flag.Int("images.port", 18600, "first of the 200 ports of BenchmarkImages' cluster")
)

const importTimeout = 30 * time.Minute

// BenchmarkImages runs a tenant's image of real size on two nodes.
func BenchmarkImages(b *testing.B) {
	if *imagesLayers == "" {
		b.Skip("run make bench-images")
	}
	registry := startDockerRegistry(b, *imagesPort+190, *imagesLayers)
	base := registry.push(b, "base")
	shared := startImageCluster(b)
	run := func(name string, benchmark func(*testing.B, *testCluster)) {
		b.Run(name, func(b *testing.B) {
			c := *shared
			c.t = b
			b.Cleanup(c.cancelAll)
			benchmark(b, &c)
		})
	}
	run("start", func(b *testing.B, c *testCluster) {
		changed := registry.push(b, "changed", textLayer(b, "app/ app/version=2"))
		first := c.measureStart(registry, base, "test ! -e /app/version")
		next := c.measureStart(registry, changed, "grep -qx 2 /app/version")
		first.report(b, "first")
		next.report(b, "new-tag")
		reportWithin(b, next.seconds/first.seconds, 1.0/20, "new-tag/first-time")
		reportWithin(b, next.receivedMB, 50, "new-tag-both-nodes-received-MB")
	})
	stacked := registry.push(b, "stacked", stackedLayers(b)...)
	run("layers", func(_ *testing.B, c *testCluster) { c.checkStackedLayers(stacked) })
	run("training", func(_ *testing.B, c *testCluster) { c.testInstallTrainAndResume(stacked) })
}

// reportWithin reports a metric, and fails if it exceeds its limit. It also logs the value, because a failed
// benchmark prints no metrics.
func reportWithin(b *testing.B, value, limit float64, unit string) {
	b.Helper()
	b.ReportMetric(value, unit)
	b.Logf("%s: %.4f, limit %g", unit, value, limit)
	if value > limit {
		b.Errorf("%s exceeds its limit", unit)
	}
}

func startImageCluster(b *testing.B) *testCluster {
	c := startCluster(b, clusterOptions{basePort: *imagesPort, clients: 2, vars: map[string]string{
		"tenant_images": "true", "log_level": "INFO", "heartbeat_grace": "60s", "protected": "1s",
	}})
	c.unprivilegedUser()
	c.env = append(c.env, "PATH="+c.bin+":"+os.Getenv("PATH"), "HOME="+b.TempDir())
	c.run("nomad", "job", "run", "-detach", "jobspecs/jobspec/jobspec.nomad.hcl")
	return c
}

// imageJob fills both nodes. Its format arguments are the files to upload, further attributes of the task, and the image.
const imageJob = `
job "image" {
  type = "batch"
  meta {
    gangd_tier          = "background"
    gangd_checkpoint    = "true"
    gangd_infra_retries = "0"
    gangd_files         = %q
  }
  group "workers" {
    count = 2
    restart { attempts = 0 }
    reschedule { attempts = 0 }
    task "main" {
      driver = "docker"
      %s
      config {
        image   = %q
        command = "/bin/sh"
        args    = ["-e", "${GANGD_FILES_DIR}/job.sh"]
      }
      resources {
        memory = 2048
        device "nvidia/gpu" { count = 8 }
      }
    }
  }
}`

// submitImageJob runs a script in an image. The files are in the cluster's directory.
func (c *testCluster) submitImageJob(image, attributes, script string, files ...string) gang.ID {
	c.writeFile("job.sh", script)
	job := c.writeFile("job.nomad.hcl", fmt.Sprintf(imageJob, strings.Join(append(files, "job.sh"), ","), attributes, image))
	ctx, cancel := context.WithTimeout(c.t.Context(), importTimeout)
	defer cancel()
	var notes bytes.Buffer
	cmd := exec.CommandContext(ctx, filepath.Join(c.bin, "gangd"), "submit", "-detach", job)
	cmd.Env = c.env
	cmd.Stderr = &notes
	out, err := cmd.Output()
	if err != nil {
		c.t.Fatalf("submit: %v\n%s", err, &notes)
	}
	id := strings.TrimSpace(string(out))
	c.t.Cleanup(func() {
		if c.t.Failed() {
			c.t.Log(c.tryRun("gangd", "logs", id))
		}
	})
	return gang.ID(id)
}

// awaitBothMembers returns the matches of a pattern that each member logs once.
func (c *testCluster) awaitBothMembers(id gang.ID, pattern string) (matches [][]string) {
	c.eventually(importTimeout, "both members log "+pattern, func() string {
		c.awaitState(id, importTimeout, gang.Running)
		out, _ := c.tryRun("gangd", "logs", string(id))
		matches = regexp.MustCompile(pattern).FindAllStringSubmatch(out, -1)
		return missingUnless(len(matches) == 2, "the log is: %s", out)
	})
	return matches
}

// startCost covers the time from a submission until its program runs on both nodes. CPU times are in seconds.
type startCost struct {
	seconds, agentCPU, registryMB float64
	// receivedMB is what the two nodes together report as downloaded.
	receivedMB float64
	driverCPU  [2]float64
	// driverReadMB is the kernel's count of reads from sockets and files: an upper bound on what each node received.
	driverReadMB [2]float64
}

func (s startCost) report(b *testing.B, name string) {
	b.Logf("%s: running after %.2f s; CPU of the agent %.2f s, of the drivers %.2f s; the registry sent %.3f MB, both nodes received %.3f MB, the drivers read %.1f MB",
		name, s.seconds, s.agentCPU, s.driverCPU, s.registryMB, s.receivedMB, s.driverReadMB)
	b.ReportMetric(s.seconds, name+"-s")
	b.ReportMetric(s.agentCPU, name+"-agent-cpu-s")
}

// measureStart measures the start of a job in the image, where the check command must succeed, and then cancels the job.
func (c *testCluster) measureStart(registry dockerRegistry, image, check string) (cost startCost) {
	addCounters := func(sign float64) {
		all := processes()
		cost.agentCPU += sign * cpuSeconds(all, c.agentPID("gangd-0"))
		cost.registryMB += sign * registry.sentBytes(c.t) / 1e6
		for _, source := range []string{"origin", "peer"} {
			cost.receivedMB += sign * c.metric(0, fmt.Sprintf("gangd_weights_downloaded_bytes_total{source=%q}", source)) / 1e6
		}
		for node := range cost.driverCPU {
			client := c.agentPID(fmt.Sprint("client-", node))
			driver := slices.IndexFunc(all, func(p process) bool { return p.parent == client && strings.HasSuffix(p.cmdline, "gangd-driver") })
			if driver < 0 {
				c.t.Fatalf("client-%d runs no driver", node)
			}
			var read float64
			_, err := fmt.Sscanf(c.readText(fmt.Sprintf("/proc/%d/io", all[driver].pid)), "rchar: %f", &read)
			must(c.t, err)
			cost.driverReadMB[node] += sign * read / 1e6
			cost.driverCPU[node] += sign * cpuSeconds(all, all[driver].pid)
		}
	}
	addCounters(-1)
	began := time.Now()
	id := c.submitImageJob(image, "", check+"; date +started=%s%N; exec sleep 3600")
	for _, match := range c.awaitBothMembers(id, `started=(\d+)`) {
		started, err := strconv.ParseInt(match[1], 10, 64)
		must(c.t, err)
		cost.seconds = max(cost.seconds, time.Unix(0, started).Sub(began).Seconds())
	}
	addCounters(1)
	c.cancel(id)
	c.awaitIdle(waitTimeout)
	return cost
}

func (c *testCluster) agentPID(name string) int {
	pid, err := strconv.Atoi(c.controlAgent("pid", name))
	must(c.t, err)
	return pid
}

// cpuSeconds returns the user and system time of a process and its descendants, running or reaped.
func cpuSeconds(all []process, pid int) (seconds float64) {
	const ticksPerSecond = 100 // USER_HZ
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return 0 // the process has just ended
	}
	// Sum the fields utime, stime, cutime and cstime of proc_pid_stat(5).
	for _, field := range strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:]))[11:15] {
		ticks, _ := strconv.ParseFloat(field, 64)
		seconds += ticks / ticksPerSecond
	}
	for _, p := range all {
		if p.parent == pid {
			seconds += cpuSeconds(all, p.pid)
		}
	}
	return seconds
}
