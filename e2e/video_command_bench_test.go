package e2e

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/gangd/gangd/gangd/client"
)

var batchPrompts = flag.Int("batch.prompts", 1000, "how many prompts BenchmarkVideoCommand renders in a batch")

// tinyVideos offers a model that needs little CPU time. A video holds one GPU for about four seconds.
const tinyVideos = `
videos {
  default = "tiny"
  model "tiny" {
    template = "ddim"
    sizes    = ["64x64"]
    seconds  = [1]
    fps      = 4
    steps    = 4
    params   = { clips = 1, step_ms = 1000 }
    measured "64x64" {
      seconds = 1
      took    = { "1" = "4s" }
    }
    tier "production" { within = "10s" }
  }
}
`

// videoWithCurl is the quickest way to get one video with curl. $0 is the file to write.
const videoWithCurl = `id=$(curl -fsS "$GANGD_ADDR/v1/videos" -F prompt='a red ball' -F seed=7 | grep -o 'video_[0-9a-v]\{26\}' | head -n 1)
curl -fsSN -o /dev/null "$GANGD_ADDR/v1/videos/$id/events"
curl -fsS -o "$0" "$GANGD_ADDR/v1/videos/$id/content"`

// BenchmarkVideoCommand compares gangd video with direct requests, on 16 warm lanes.
func BenchmarkVideoCommand(b *testing.B) {
	config := filepath.Join(b.TempDir(), "videos.hcl")
	must(b, os.WriteFile(config, []byte(tinyVideos), 0o644))
	c := startCluster(b, clusterOptions{basePort: 5600, clients: 2, vars: map[string]string{"lane_idle": "15m", "videos": config, "log_level": "INFO"}})
	api, err := client.New(client.Config{Address: c.gangdURL})
	must(b, err)
	renderDirectly(b, api, 64) // opens the lanes
	b.Run("single", func(b *testing.B) { benchmarkSingleVideo(b, c) })
	b.Run("batch", func(b *testing.B) { benchmarkVideoBatch(b, c, api) })
}

// benchmarkSingleVideo reports the median times for one video, from the request to the saved file.
func benchmarkSingleVideo(b *testing.B, c *testCluster) {
	const trials = 7
	took := make(map[string][]float64)
	for b.Loop() {
		for range trials {
			dir := b.TempDir()
			curl := exec.Command("sh", "-ec", videoWithCurl, dir+"/curl.mp4")
			gangd := exec.Command(filepath.Join(c.bin, "gangd"), "video", "-seed", "7", "-o", dir+"/gangd.mp4", "a red ball")
			took["curl-ms"] = append(took["curl-ms"], millis(timeVideoCommand(b, c, curl)))
			took["command-ms"] = append(took["command-ms"], millis(timeVideoCommand(b, c, gangd)))
		}
	}
	for name, values := range took {
		slices.Sort(values)
		b.ReportMetric(values[len(values)/2], name)
	}
}

// benchmarkVideoBatch reports the time of the command, its CPU time, and the time of the same requests sent directly.
// cluster-s runs from the first acceptance to the last completion of the command's own videos, in whole seconds. It
// shows the command's overhead even if other work on the machine changes between the two batches.
func benchmarkVideoBatch(b *testing.B, c *testCluster, api *client.Client) {
	var prompts strings.Builder
	for i := range *batchPrompts {
		fmt.Fprintln(&prompts, batchPrompt(i))
	}
	for b.Loop() {
		began := time.Now()
		cmd := exec.Command(filepath.Join(c.bin, "gangd"), "video", "-seed", "7", "-f", "-", "-o", b.TempDir())
		cmd.Stdin = strings.NewReader(prompts.String())
		command := timeVideoCommand(b, c, cmd)
		cluster := spanOfVideosSince(b, api, began)
		direct := renderDirectly(b, api, *batchPrompts)
		b.ReportMetric(command.Seconds(), "command-s")
		b.ReportMetric((cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()).Seconds(), "command-cpu-s")
		b.ReportMetric(cluster.Seconds(), "cluster-s")
		b.ReportMetric(direct.Seconds(), "direct-s")
	}
}

func batchPrompt(i int) string { return fmt.Sprint("a red ball, take ", i) }

func timeVideoCommand(b *testing.B, c *testCluster, cmd *exec.Cmd) time.Duration {
	cmd.Env = c.env
	began := time.Now()
	if out, err := cmd.CombinedOutput(); err != nil {
		b.Fatalf("%v: %v\n%s", cmd, err, out)
	}
	return time.Since(began)
}

// renderDirectly requests n videos at once, and returns the time from the first acceptance to the last completion.
func renderDirectly(b *testing.B, api *client.Client, n int) time.Duration {
	ids := make([]string, n)
	create := func(i int) error {
		video, err := api.CreateVideo(b.Context(), client.VideoRequest{Prompt: batchPrompt(i), Seed: new(int64(7))}, "")
		ids[i] = video.ID
		return err
	}
	must(b, create(0))
	began := time.Now()
	var requests errgroup.Group
	requests.SetLimit(8)
	for i := 1; i < n; i++ {
		requests.Go(func() error { return create(i) })
	}
	must(b, requests.Wait())
	// The newest video ends about last, so one stream covers nearly all of the wait.
	for _, id := range slices.Backward(ids) {
		_, err := api.WaitVideo(b.Context(), id)
		must(b, err)
		queued, err := api.Videos(b.Context(), client.VideoFilter{Status: client.VideoQueued, Limit: 1})
		must(b, err)
		rendering, err := api.Videos(b.Context(), client.VideoFilter{Status: client.VideoInProgress, Limit: 1})
		must(b, err)
		if len(queued.Data)+len(rendering.Data) == 0 {
			break
		}
	}
	took := time.Since(began)
	failed, err := api.Videos(b.Context(), client.VideoFilter{Status: client.VideoFailed, Limit: 1})
	if err != nil || len(failed.Data) > 0 {
		b.Fatalf("failed videos: %+v, %v", failed.Data, err)
	}
	return took
}

// spanOfVideosSince returns the time from the first acceptance to the last completion of the videos created since then.
func spanOfVideosSince(b *testing.B, api *client.Client, since time.Time) time.Duration {
	var first, last int64
	filter := client.VideoFilter{Limit: 100}
	for {
		page, err := api.Videos(b.Context(), filter)
		must(b, err)
		for _, video := range page.Data { // newest first
			if video.CreatedAt >= since.Unix() {
				first = video.CreatedAt
				last = max(last, *video.CompletedAt)
			}
		}
		if !page.HasMore {
			return time.Duration(last-first) * time.Second
		}
		filter.After = *page.LastID
	}
}
