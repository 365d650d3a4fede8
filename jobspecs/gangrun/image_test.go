package gangrun

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/node/runner"
)

// imageModelEnv is the environment variable that selects an image-to-video model.
const imageModelEnv = "WAN_MODEL=I2V@1"

func TestInputImage_DeterminesTheVideo(t *testing.T) {
	dir := t.TempDir()
	video := func(image string, args ...string) []byte {
		t.Helper()
		path := filepath.Join(dir, "image")
		if err := os.WriteFile(path, []byte(image), 0o600); err != nil {
			t.Fatal(err)
		}
		cmd := renderCommand(t, fakeTorch, append(args, "--input", "image="+path, "--out", dir, "--params", string(params("a cat")))...)
		cmd.Env = append(cmd.Env, imageModelEnv)
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		data, err := os.ReadFile(filepath.Join(dir, "video.mp4"))
		if err != nil {
			t.Fatal(err)
		}
		return data
	}
	want := video("picture of a cat", "--checkpoint-at", "4")
	if !bytes.Equal(video("picture of a cat", "--resume", filepath.Join(dir, "attempt-1-step-0004-rank-000.gangrun")), want) {
		t.Error("the resumed run's video differs from the uninterrupted run's")
	}
	if bytes.Equal(video("picture of a dog"), want) {
		t.Error("two different input images give the same video")
	}
}

func TestInputImage_MustSuitTheModel(t *testing.T) {
	path := filepath.Join(t.TempDir(), "image")
	if err := os.WriteFile(path, []byte("a letter to the editor"), 0o600); err != nil {
		t.Fatal(err)
	}
	image := map[string]string{"image": path}
	for _, c := range []struct {
		model       string
		inputs      map[string]string
		wantMessage string
	}{
		{"WAN_MODEL=wan@1", image, "wan@1 takes no image"},
		{imageModelEnv, nil, "I2V@1 needs an image"},
		{imageModelEnv, image, "the image cannot be read: cannot identify image file"},
	} {
		cmd := renderCommand(t, fakeTorch)
		cmd.Env = append(cmd.Env, c.model)
		l := connect(t, cmd)
		receiveUntil[runner.Ready](l)
		order := l.newOrder(1)
		order.Inputs = c.inputs
		l.send(order)
		if f := l.awaitFailure(); f.Class != "bad_params" || f.Retryable || !strings.Contains(f.Message, c.wantMessage) {
			t.Errorf("the run ended with %+v, want %q", f, c.wantMessage)
		}
	}
}
