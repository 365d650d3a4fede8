package e2e

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/devcluster"
)

const (
	// installPort is outside the ranges of the other clusters and of their tasks.
	installPort    = 21400
	installTimeout = 10 * time.Minute
	nobodyID       = 65534
)

// TestCoreInstall follows a new user who has the installed files, Nomad and Consul, and no privileges.
// With -everything, the files come from the .deb.
func TestCoreInstall(t *testing.T) {
	waitInQueue(t)
	i := newInstallation(t, installPort)
	i.checkFiles()

	must(t, os.WriteFile(i.dir+"/home/videos.hcl", []byte(`videos { moderation = "policy.hcl" }`), 0o644))
	must(t, os.WriteFile(i.dir+"/home/policy.hcl", []byte(`category "animals" { terms = ["walrus"] }`), 0o644))
	dev, banner := i.startDev("-config", "videos.hcl")
	example := regexp.MustCompile(`gangd submit -o sea.mp4 (\S+)`).FindStringSubmatch(banner)
	if example == nil {
		t.Fatalf("gangd dev suggests no gang:\n%s", banner)
	}
	i.run(i.asUser(strings.Fields(example[0])...))
	i.checkVideo("sea.mp4")
	command := regexp.MustCompile(`gangd run .*`).FindString(banner)
	requireSubstrings(t, i.run(i.asUser(strings.Fields(command)...)), "\n0,1\n")
	i.requestVideo("api.mp4")
	i.checkVideo("api.mp4")
	i.checkModeration()
	i.checkOnlyTheOwnerIsAdmitted(banner)

	out, err := i.asUser("gangd", "dev", "-base-port", fmt.Sprint(installPort)).CombinedOutput()
	if err == nil || !bytes.Contains(out, []byte("-base-port")) {
		t.Errorf("a second cluster on the same ports: got %v, want an error that suggests -base-port\n%s", err, out)
	}

	// Ctrl-C signals the process group. The lanes are still warm, so keepers and ranks are running.
	must(t, syscall.Kill(-dev.Process.Pid, syscall.SIGINT))
	must(t, dev.Wait())
	data := filepath.Dir(example[1])
	(&testCluster{t: t, dir: data}).requireNothingLeft()
	if _, err := os.Stat(data); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("%s remains: %v", data, err)
	}
	i.checkUninstall()
}

// installation is a directory with gangd in usr/, Nomad and Consul in tools/, and a user's home/.
type installation struct {
	t   *testing.T
	ctx context.Context
	dir string
	// port is the base port of its cluster.
	port int
	// env is added to the user's environment.
	env []string
	// asRoot makes the user root, instead of nobody.
	asRoot bool
	// shell is a script that runs before gangd dev, in the same process.
	shell string
}

func newInstallation(t *testing.T, port int) *installation {
	dir, err := os.MkdirTemp("/tmp", "gangd-install-") // the user cannot enter t.TempDir
	must(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	ctx, cancel := context.WithTimeout(t.Context(), installTimeout)
	t.Cleanup(cancel)
	i := &installation{t: t, ctx: ctx, dir: dir, port: port}
	must(t, errors.Join(os.Chmod(dir, 0o755), os.Mkdir(dir+"/home", 0o700)))
	if os.Geteuid() == 0 {
		must(t, os.Chown(dir+"/home", nobodyID, nobodyID))
	}
	i.run(exec.CommandContext(ctx, "install", "-D", "-t", dir+"/tools", "../.bin/nomad", "../.bin/consul"))
	if *everything {
		i.make("dist", "DIST="+dir)
		i.run(exec.CommandContext(ctx, "sh", "-ec", `cd "$0"; sha256sum -c SHA256SUMS; dpkg-deb -x *.deb .; rm usr/share/doc/gangd/copyright`, dir))
	} else {
		i.make("install", "DESTDIR="+dir, "PREFIX=/usr")
	}
	return i
}

// make runs make without rebuilding the binaries, which other tests are running.
func (i *installation) make(args ...string) {
	i.t.Helper()
	i.run(exec.CommandContext(i.ctx, "make", append([]string{"-C", "..", "-o", "build"}, args...)...))
}

func (i *installation) run(cmd *exec.Cmd) string {
	i.t.Helper()
	out, err := cmd.CombinedOutput()
	if err != nil {
		i.t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
	return string(out)
}

func (i *installation) address() string { return fmt.Sprint("http://127.0.0.1:", i.port+150) }

// credentials returns the addresses and tokens of the running cluster.
func (i *installation) credentials() devcluster.Credentials {
	credentials, err := devcluster.FindCredentials(i.ctx, devcluster.Ports{Base: i.port})
	must(i.t, err)
	return credentials
}

// api returns the owner's client.
func (i *installation) api() *client.Client {
	api, err := client.New(client.Config{Address: i.address(), Token: i.credentials().GangdToken})
	must(i.t, err)
	return api
}

// withTokens returns a command that runs as the user, with the environment that the banner suggests for nomad, consul and curl.
func (i *installation) withTokens(argv ...string) *exec.Cmd {
	script := fmt.Sprintf(`eval "$(gangd dev -env -base-port %d)" && exec "$@"`, i.port)
	return i.asUser(append([]string{"sh", "-c", script, "sh"}, argv...)...)
}

func (i *installation) asUser(argv ...string) *exec.Cmd {
	cmd := exec.CommandContext(i.ctx, "env", argv...) // env searches the user's PATH
	cmd.Dir = i.dir + "/home"
	cmd.Env = []string{"HOME=" + cmd.Dir, "PATH=" + i.dir + "/usr/bin:" + i.dir + "/tools:" + os.Getenv("PATH"), "GANGD_ADDR=" + i.address()}
	cmd.Env = append(cmd.Env, i.env...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if os.Geteuid() == 0 && !i.asRoot {
		cmd.SysProcAttr.Credential = &syscall.Credential{Uid: nobodyID, Gid: nobodyID}
	}
	return cmd
}

func (i *installation) checkFiles() {
	for name, want := range map[string]string{
		"lib/systemd/system/gangd.service":                   `ExecStart="/usr/bin/gangd" agent`,
		"lib/systemd/system/gangd-shutdown.service":          `"/usr/lib/gangd/plugins/gangd-driver" shutdown`,
		"share/bash-completion/completions/gangd":            "complete ",
		"share/gangd/examples/nomad-client.hcl":              `"/usr/lib/gangd/plugins"`,
		"share/gangd/jobspecs/diffusers/diffusers.nomad.hcl": `job "`,
		"share/gangd/jobspecs/wan/gangrun.py":                "def serve(",
		"share/gangd/policies/gangd.nomad.policy.hcl":        "namespace",
	} {
		if text := i.run(i.asUser("cat", "../usr/"+name)); !strings.Contains(text, want) {
			i.t.Errorf("%s lacks %s:\n%s", name, want, text)
		}
	}
	_, err := config.LoadAgent(i.dir + "/usr/share/gangd/examples/agent.hcl")
	must(i.t, err)
}

// startDev starts `gangd dev`, waits until it is ready, and returns the process and its output.
func (i *installation) startDev(flags ...string) (*exec.Cmd, string) {
	log, err := os.Create(i.dir + "/dev.log")
	must(i.t, err)
	defer log.Close()
	dev := i.asUser(append([]string{"sh", "-c", i.shell + "\nexec \"$@\"", "sh", "gangd", "dev", "-base-port", fmt.Sprint(i.port)}, flags...)...)
	dev.Stdout = log
	dev.Stderr = log
	// Settings for another cluster must not reach this one.
	dev.Env = append(dev.Env, "NOMAD_NAMESPACE=other", "NOMAD_REGION=other", "CONSUL_HTTP_SSL=true")
	dev.Cancel = func() error { return dev.Process.Signal(syscall.SIGTERM) }
	must(i.t, dev.Start())
	printed := func() string {
		text, _ := os.ReadFile(log.Name())
		return string(text)
	}
	i.t.Cleanup(func() {
		_ = dev.Wait() // a successful test has already waited
		i.t.Logf("gangd dev printed:\n%s", printed())
	})
	for !strings.Contains(printed(), "==> Ready") {
		if i.ctx.Err() != nil || strings.Contains(printed(), "Error:") {
			i.t.Fatal("gangd dev did not start")
		}
		time.Sleep(100 * time.Millisecond)
	}
	return dev, printed()
}

func (i *installation) requestVideo(name string) {
	api := i.api()
	video, err := api.CreateVideo(i.ctx, client.VideoRequest{Prompt: "a white boat on the sea", Size: "320x180"}, name)
	must(i.t, err)
	video, err = api.WaitVideo(i.ctx, video.ID)
	if err != nil || video.Status != client.VideoCompleted {
		i.t.Fatalf("the video did not complete: %v: %+v", err, video)
	}
	var content bytes.Buffer
	must(i.t, api.DownloadVideo(i.ctx, video.ID, client.VariantVideo, &content))
	must(i.t, os.WriteFile(i.dir+"/home/"+name, content.Bytes(), 0o644))
}

// checkModeration requires that the policy of the -config file is in force.
func (i *installation) checkModeration() {
	api := i.api()
	video, err := api.CreateVideo(i.ctx, client.VideoRequest{Prompt: "a walrus"}, "walrus")
	must(i.t, err)
	video, err = api.WaitVideo(i.ctx, video.ID)
	if err != nil || video.Status != client.VideoFailed || video.Error.Code != "moderation.input.text" {
		i.t.Errorf("the policy did not reject the video: %v: %+v", err, video)
	}
}

func (i *installation) checkVideo(name string) {
	codec := i.run(exec.CommandContext(i.ctx, "ffprobe", "-v", "error", "-show_entries", "stream=codec_name", "-of", "csv=p=0", i.dir+"/home/"+name))
	if strings.TrimSpace(codec) != "h264" {
		i.t.Errorf("%s has the codec %q, want h264", name, codec)
	}
}

func (i *installation) checkUninstall() {
	i.make("uninstall", "DESTDIR="+i.dir, "PREFIX=/usr")
	if left := i.run(exec.CommandContext(i.ctx, "find", i.dir+"/usr", "-type", "f")); left != "" {
		i.t.Errorf("make uninstall left:\n%s", left)
	}
}
