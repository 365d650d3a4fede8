package videos

import (
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/iotest"
	"time"

	"github.com/gangd/gangd/internal/command/internal/exit"
)

func TestResume_PaysOnceWhereverItWasInterrupted(t *testing.T) {
	for _, after := range []time.Duration{latency, 5 * latency / 2, 7 * latency / 2, time.Second, renderTime + 7*latency/2, 7 * time.Second} {
		t.Run(after.String(), func(t *testing.T) {
			withAPI(t, 2, func(t *testing.T, api *fakeAPI) {
				args := writePrompts(t, "a", "b", "a", "c", "d", "a", "e")
				if got := api.run(after, args...); got.code != exit.Interrupted {
					t.Fatalf("the interrupted command: %+v", got)
				}
				api.version = "clip@v2"
				api.expect(exit.OK, writePrompts(t, "new", "e", "a", "a", "d", "", "c", "b", "a")...)
				api.requireDelivered("a", "a", "a", "b", "c", "d", "e", "new")
			})
		})
	}
}

// A kill or a power failure can cut the journal anywhere after its first entry, and leave a partial download.
func TestResume_PaysOnceWithATruncatedJournal(t *testing.T) {
	withAPI(t, 2, func(t *testing.T, api *fakeAPI) {
		args := writePrompts(t, "a", "b", "a")
		api.expect(exit.OK, args...)
		whole, err := os.ReadFile("out/.gangd-videos")
		must(t, err)
		if strings.Contains(string(whole), "signature") {
			t.Error("the journal holds a signed link")
		}
		for size := strings.Index(string(whole), "}") + 1; size < len(whole); size += 197 {
			must(t, os.WriteFile("out/.gangd-videos", whole[:size], 0o644))
			partial, err := output{dir: "out"}.createPartial()
			must(t, err)
			must(t, partial.Close())
			api.expect(exit.OK, args...)
			api.requireDelivered("a", "a", "b")
		}
	})
}

func TestResume_PaysOnceIfEveryResponseWasLost(t *testing.T) {
	withAPI(t, 2, func(t *testing.T, api *fakeAPI) {
		api.intercept = func(r *http.Request) (*http.Response, error) {
			resp, err := api.respond(r)
			if r.URL.Path == "/v1/videos" {
				return nil, io.ErrUnexpectedEOF
			}
			return resp, err
		}
		args := writePrompts(t, "a", "b")
		api.expect(exit.Refused, args...)
		api.intercept = nil
		api.expect(exit.OK, args...)
		api.requireDelivered("a", "b")
	})
}

func TestResume_RepeatsOnlyFailedVideos(t *testing.T) {
	withAPI(t, 2, func(t *testing.T, api *fakeAPI) {
		args := writePrompts(t, "a", "b", "refused", "c")
		api.failing = "b"
		for run := range 2 {
			got := api.expect(exit.Refused, args...)
			requireText(t, got.out, `line 2, "b" (clip@v1, video_`, "the model failed", `line 3, "refused": invalid_value prompt`, "2 of 4 videos saved, 2 failed")
			if len(api.videos) != 3+run {
				t.Fatalf("run %d: %d videos exist, want one more try in each run", run, len(api.videos))
			}
		}
		api.failing = ""
		api.expect(exit.OK, writePrompts(t, "a", "b", "c")...)
		api.requireDelivered("a", "b", "c")
	})
}

func TestResume_NeedsNoVideoForAnIntactFile(t *testing.T) {
	withAPI(t, 1, func(t *testing.T, api *fakeAPI) {
		args := writePrompts(t, "a")
		api.expect(exit.OK, args...)
		api.videos[0].deleted = true
		must(t, os.Rename("out", "moved"))
		got := api.expect(exit.OK, "-f", "prompts.txt", "-o", "./moved/")
		requireText(t, got.out, "kept      moved/a-ca978112.mp4 (clip@v1, seed 7)")
		must(t, os.Rename("moved", "out"))
		api.requireDelivered("a")
	})
}

func TestResume_ReplacesAMissingFile(t *testing.T) {
	withAPI(t, 1, func(t *testing.T, api *fakeAPI) {
		rerun := func(code int, want string) {
			t.Helper()
			must(t, os.RemoveAll("a.mp4"))
			api.expect(code, "-o", "a.mp4", "a")
			if got := filesIn(t, ".")["a.mp4"]; got != want {
				t.Fatalf("a.mp4 holds %q, want %q", got, want)
			}
		}
		rerun(exit.OK, "video_0: a")
		rerun(exit.OK, "video_0: a")
		api.videos[0].deleted = true
		rerun(exit.OK, "video_1: a")
		api.videos[1].expired = true
		rerun(exit.Refused, "")
		rerun(exit.OK, "video_2: a")
	})
}

func TestResume_OtherOptionsOrOutputGiveNewVideos(t *testing.T) {
	withAPI(t, 2, func(t *testing.T, api *fakeAPI) {
		must(t, os.WriteFile("1.png", []byte("one"), 0o644))
		must(t, os.WriteFile("2.png", []byte("two"), 0o644))
		args := writePrompts(t, "a")
		var prompts []string
		for _, options := range []string{
			"", "-seed 1", "-seed 2", "-model clip@v2", "-size 720p", "-seconds 4", "-tier batch", "-negative-prompt blur",
			"-input steps=4", "-input steps=5", "-image 1.png", "-image 2.png", "-input-image last=1.png", "-input-image last=2.png",
		} {
			api.expect(exit.OK, append(strings.Fields(options), args...)...)
			prompts = append(prompts, "a")
			api.requireDelivered(prompts...) // which also shows that the earlier files are kept
		}
		api.expect(exit.OK, "-f", "prompts.txt", "-o", "other")
		must(t, os.RemoveAll("out"))
		api.expect(exit.OK, args...)
		if len(api.videos) != len(prompts)+2 {
			t.Errorf("%d videos exist, want %d", len(api.videos), len(prompts)+2)
		}
		if a, b := slices.Sorted(maps.Keys(filesIn(t, "out"))), slices.Sorted(maps.Keys(filesIn(t, "other"))); !slices.Equal(a, b) {
			t.Errorf("the batches have the files %q and %q", a, b)
		}
	})
}

func TestResume_KeepsNoFileOfAnotherClusterOrTenant(t *testing.T) {
	withAPI(t, 1, func(t *testing.T, api *fakeAPI) {
		other := &fakeAPI{t: t, version: "clip@v2", account: "other", freeAt: make([]time.Time, 1)}
		api.expect(exit.OK, "-o", "a.mp4", "a")
		requireText(t, other.expect(exit.OK, "-o", "a.mp4", "a").out, "saved     a.mp4 (clip@v2")
		api.expect(exit.OK, "-o", "a.mp4", "a")
		if len(api.charged()) != 1 || len(other.charged()) != 1 {
			t.Errorf("the accounts were charged for %q and %q, want one video each", api.charged(), other.charged())
		}
	})
}

func TestResume_SaysHowToRenderKeptVideosAgain(t *testing.T) {
	withAPI(t, 1, func(t *testing.T, api *fakeAPI) {
		args := writePrompts(t, "a")
		api.expect(exit.OK, args...)
		api.version = "clip@v2"
		requireText(t, api.expect(exit.OK, args...).out, "kept      out/a-ca978112.mp4 (clip@v1", "delete out/.gangd-videos")
		must(t, os.Remove("out/.gangd-videos"))
		requireText(t, api.expect(exit.OK, args...).out, "saved     out/a-ca978112.mp4 (clip@v2")
	})
}

func TestResume_TwoCommandsAtOncePayOnce(t *testing.T) {
	withAPI(t, 2, func(t *testing.T, api *fakeAPI) {
		args := writePrompts(t, "a", "b", "c")
		var commands sync.WaitGroup
		for range 2 {
			commands.Go(func() {
				if got := api.run(time.Hour, args...); got.code != exit.OK {
					t.Errorf("%+v", got)
				}
			})
		}
		commands.Wait()
		api.requireDelivered("a", "b", "c")
	})
}

func TestInterrupt_LeavesVideosThatCancelStops(t *testing.T) {
	withAPI(t, 1, func(t *testing.T, api *fakeAPI) {
		args := writePrompts(t, "a", "b", "c")
		got := api.run(renderTime+time.Second, args...)
		requireText(t, got.out, "1 of 3 videos saved, 2 submitted")
		requireText(t, got.errOut, "go on rendering", "gangd video -cancel -o out", "run the same command again")
		requireText(t, api.expect(exit.OK, "-cancel", "-o", "out").out, "Cancelled 2 videos")
		api.requireDelivered("a")
		api.expect(exit.OK, args...)
		api.requireDelivered("a", "b", "c")
	})
}

func TestOutage_IsRiddenOutAtEveryStage(t *testing.T) {
	for _, from := range []time.Duration{3 * latency / 2, 7 * latency / 2, time.Second, renderTime} {
		t.Run(from.String(), func(t *testing.T) {
			withAPI(t, 4, func(t *testing.T, api *fakeAPI) {
				began := time.Now()
				api.intercept = func(r *http.Request) (*http.Response, error) {
					if since := time.Since(began); since > from && since < from+30*time.Second {
						return nil, &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}
					}
					return api.respond(r)
				}
				prompts := numberedPrompts(20)
				api.expect(exit.OK, writePrompts(t, prompts...)...)
				api.requireDelivered(prompts...)
			})
		})
	}
}

func TestDownload_LeavesNoPartialFile(t *testing.T) {
	for name, body := range map[string]func() io.Reader{
		"damaged": func() io.Reader { return strings.NewReader("damaged") },
		"cut off": func() io.Reader {
			return io.MultiReader(strings.NewReader("vid"), iotest.ErrReader(io.ErrUnexpectedEOF))
		},
	} {
		t.Run(name, func(t *testing.T) {
			withAPI(t, 1, func(t *testing.T, api *fakeAPI) {
				api.intercept = func(r *http.Request) (*http.Response, error) {
					resp, err := api.respond(r)
					if filepath.Base(r.URL.Path) == "content" {
						resp.Body = io.NopCloser(body())
					}
					return resp, err
				}
				must(t, os.WriteFile("a.mp4", []byte("mine"), 0o644))
				api.expect(exit.Refused, "-o", "a.mp4", "a")
				if got := fmt.Sprint(filesIn(t, ".")); got != "map[a.mp4:mine]" {
					t.Errorf("the directory holds %s", got)
				}
				api.intercept = nil
				requireText(t, api.expect(exit.OK, "-o", "a.mp4", "a").out, "moved     the earlier a.mp4 to a.")
				if got := slices.Sorted(maps.Values(filesIn(t, "."))); !slices.Equal(got, []string{"mine", "video_0: a"}) {
					t.Errorf("the files hold %q", got)
				}
			})
		})
	}
}
