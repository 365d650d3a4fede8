package e2e

import (
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
)

// classifierModels configures a pretrained ImageNet model, with a harmless label blocked.
const classifierModels = `
[[model]]
name = "timm/resnet18.a1_in1k"
input = "image"
categories.traffic = ["traffic light, traffic signal, stoplight"]
`

const sceneVideos = `videos {
  default         = "ddim"
  moderation_wait = "15m"
  classifier { timeout = "2m" }

  model "scenes" {
    template = "diffusers"
    sizes    = ["320x180"]
    seconds  = [20]
    fps      = 20
    steps    = 1
    measured "320x180" {
      seconds = 20
      took    = { "1" = "1m" }
    }
    tier "production" { within = "5m" }
  }
}`

// downloadSetting matches the variables that a download from Hugging Face may need.
var downloadSetting = regexp.MustCompile(`^(HF_HUB_\w+_(TIMEOUT|XET)|HF_ENDPOINT|SSL_CERT_\w+|(?i:\w+_proxy))=`)

// TestClassifier runs a pretrained classifier in `gangd dev`, from installed files and without privileges.
func TestClassifier(t *testing.T) {
	waitInQueue(t)
	i := newInstallation(t, installPort)
	_, banner := i.startDev(i.withClassifier()...)
	i.checkClassifier(banner)
}

// withClassifier prepares the files that checkClassifier needs, and returns the flags for `gangd dev`.
func (i *installation) withClassifier() []string {
	runner, err := os.ReadFile("testdata/scene_runner.py")
	must(i.t, err)
	for name, text := range map[string]string{"models.toml": classifierModels, "scenes.hcl": sceneVideos, "scene_runner.py": string(runner)} {
		must(i.t, os.WriteFile(i.dir+"/home/"+name, []byte(text), 0o644))
	}
	i.env = slices.DeleteFunc(os.Environ(), func(v string) bool { return !downloadSetting.MatchString(v) })
	i.env = append(i.env, "GANGD_CLASSIFIER_PYTHON="+torchPython(i.t))
	return []string{"-classifier-models", "models.toml", "-config", "scenes.hcl"}
}

// checkClassifier requires that half a second of blocked content rejects a 20 s video. It then stops the classifier,
// and requires that nothing is published without it. banner is the output of `gangd dev`.
func (i *installation) checkClassifier(banner string) {
	t := i.t
	shipped := i.dir + "/usr/share/gangd/jobspecs/"
	hold := i.dir + "/home/hold"
	i.run(i.asUser("cp", shipped+"wan/gangrun.py", "."))
	i.run(i.withTokens("nomad", "job", "run", "-var", "command="+torchPython(t), "-var", fmt.Sprintf("args=[%q]", i.dir+"/home/scene_runner.py"),
		"-var", fmt.Sprintf("env={HOLD_FILE=%q}", hold), shipped+"diffusers/diffusers.nomad.hcl"))
	api := i.api()
	create := func(prompt string) string {
		v, err := api.CreateVideo(i.ctx, client.VideoRequest{Model: "scenes", Prompt: prompt}, "")
		must(t, err)
		return v.ID
	}
	expect := func(id, code string) {
		t.Helper()
		v, err := api.WaitVideo(i.ctx, id)
		must(t, err)
		t.Logf("%s: %+v", v.Prompt, v.Moderation)
		published := api.DownloadVideo(i.ctx, id, client.VariantVideo, io.Discard) == nil
		if published && (v.FramesClassified == nil || !*v.FramesClassified) {
			t.Errorf("%s: want frames_classified", v.Prompt)
		}
		if published != (code == "") || v.Error != nil && v.Error.Code != code {
			t.Errorf("%s: published: %t, error %+v; want the error %q", v.Prompt, published, v.Error, code)
		}
	}
	expect(create("bars"), "")
	expect(create("traffic light"), "moderation.output.frames")
	if out, _ := i.asUser("gangd", "doctor").CombinedOutput(); strings.Contains(string(out), "the result of gang") {
		t.Errorf("doctor reports the erased file of a rejected video:\n%s", out)
	}

	must(t, os.WriteFile(hold, nil, 0o644))
	rendering := create("before")
	waits := &testCluster{t: t}
	waits.eventually(time.Minute, "the prompt passes", func() string {
		if v, err := api.Video(i.ctx, rendering); len(v.Moderation) == 0 {
			return fmt.Sprint(v.Stage, " ", err)
		}
		return ""
	})
	// Until here, a short wait would fail a video whenever a busy classifier misses a health check.
	must(t, os.WriteFile(i.dir+"/home/scenes.hcl", []byte(strings.Replace(sceneVideos, `"15m"`, `"2s"`, 1)), 0o644))
	i.run(i.asUser("sh", "-c", regexp.MustCompile(`kill -HUP \d+`).FindString(banner)))
	waits.eventually(time.Minute, "the agent reloads", func() string {
		log, err := os.ReadFile(i.dir + "/dev.log")
		return missingUnless(strings.Contains(string(log), "videos.moderation_wait"), "%v: %s", err, log)
	})
	i.run(i.withTokens("nomad", "job", "stop", "-detach", "-no-shutdown-delay", "gangd-moderation"))
	waits.eventually(time.Minute, "the classifier has exited", func() string {
		states := i.run(i.withTokens("nomad", "job", "allocs", "-t", "{{range .}}{{.ClientStatus}} {{end}}", "gangd-moderation"))
		return missingUnless(strings.Contains(states, "complete") && !strings.Contains(states, "running"), "the job's allocations are %s", states)
	})
	waits.eventually(time.Minute, "doctor reports the classifier", func() string {
		if out, err := i.asUser("gangd", "doctor").CombinedOutput(); !strings.Contains(string(out), "gangd-moderation") {
			return fmt.Sprintf("%v: %s", err, out)
		}
		return ""
	})
	expect(create("after"), "moderation.unavailable")
	must(t, os.Remove(hold))
	expect(rendering, "moderation.unavailable")
}
