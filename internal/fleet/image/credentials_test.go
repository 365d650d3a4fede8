package image

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/google/go-containerregistry/pkg/name"

	"github.com/gangd/gangd/internal/fleet/catalog"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/policy"
)

// setDockerConfig gives the agent a configuration, and shell scripts as its credential helpers.
func setDockerConfig(t *testing.T, config string, helpers map[string]string) (dir string) {
	dir = t.TempDir()
	t.Setenv("HOME", t.TempDir())
	t.Setenv("DOCKER_CONFIG", dir)
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	files := map[string]string{"config.json": config}
	for helper, script := range helpers {
		files["docker-credential-"+helper] = "#!/bin/sh\n" + script + "\n"
	}
	for file, text := range files {
		if err := os.WriteFile(filepath.Join(dir, file), []byte(text), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// grantedCredentials returns the credentials of a tenant that may pull with the agent's credentials. It contacts no registry.
func grantedCredentials(ctx context.Context, reference string) (authn.AuthConfig, error) {
	ref, _ := gang.ParseImage(reference)
	repo, err := name.NewRepository(ref.Repository())
	if err != nil {
		return authn.AuthConfig{}, err
	}
	pull := catalog.Pull{Tenant: "acme", Ref: ref, Policy: policy.Images{Credentials: []string{ref.Registry}}}
	auth, err := (&Image{pull: pull, repo: repo}).credentials(ctx)
	if err != nil {
		return authn.AuthConfig{}, err
	}
	config, err := auth.Authorization()
	return *config, err
}

func TestCredentials_FollowTheDockerConfiguration(t *testing.T) {
	const echoInput = `printf '{"Username": "helper", "Secret": "for %s"}' "$(cat)"`
	helpers := map[string]string{"echo": echoInput, "identity": `echo '{"Username": "<token>", "Secret": "refresh"}'`}
	for _, c := range []struct {
		name, config, reference string
		want                    authn.AuthConfig
	}{
		{"password", `{"auths": {"r.example": {"auth": "Y2k6cHc="}}}`, "r.example/app", authn.AuthConfig{Username: "ci", Password: "pw"}},
		{"Docker Hub", `{"auths": {"https://index.docker.io/v1/": {"auth": "Y2k6cHc="}}}`, "acme/app", authn.AuthConfig{Username: "ci", Password: "pw"}},
		{"credHelpers", `{"credHelpers": {"r.example": "echo"}}`, "r.example/app", authn.AuthConfig{Username: "helper", Password: "for r.example"}},
		{"credsStore", `{"credsStore": "echo"}`, "r.example/app", authn.AuthConfig{Username: "helper", Password: "for r.example"}},
		{"identity token", `{"credsStore": "identity"}`, "r.example/app", authn.AuthConfig{IdentityToken: "refresh"}},
		{"other registry", `{"credHelpers": {"r.example": "echo"}}`, "other.example/app", authn.AuthConfig{}},
	} {
		t.Run(c.name, func(t *testing.T) {
			setDockerConfig(t, c.config, helpers)
			if got, err := grantedCredentials(t.Context(), c.reference); err != nil || got != c.want {
				t.Errorf("got %+v, %v, want %+v", got, err, c.want)
			}
		})
	}
}

func TestCredentials_FailureDetailIsOnlyForOperators(t *testing.T) {
	helpers := map[string]string{"failing": "echo role/internal is expired >&2; exit 1"}
	for config, detail := range map[string]string{
		`{"credsStore": "failing"}`: "role/internal is expired",
		`{"credsStore": "missing"}`: "not found in $PATH",
		`{`:                         "config.json",
	} {
		setDockerConfig(t, config, helpers)
		_, err := grantedCredentials(t.Context(), "r.example/app")
		failed, ok := errors.AsType[*CredentialsError](err)
		if !ok || !strings.Contains(failed.Detail, detail) || strings.Contains(err.Error(), detail) {
			t.Errorf("%s: got %#v, want %q only in its detail", config, err, detail)
		}
	}
}

func TestCredentials_HungHelperBlocksNoOtherRegistry(t *testing.T) {
	dir := setDockerConfig(t, `{"credHelpers": {"hung.example": "hung", "r.example": "working"}}`, map[string]string{
		"hung":    `exec 3>"$DOCKER_CONFIG/running"; read -r _ <"$DOCKER_CONFIG/release"; exit 1`,
		"working": `echo '{"Username": "ci", "Secret": "pw"}'`,
	})
	setForTest(t, &credentialsTimeout, time.Minute)
	running := makeFIFO(t, dir, "running")
	release := makeFIFO(t, dir, "release")
	hung := make(chan error, 1)
	go func() {
		_, err := grantedCredentials(t.Context(), "hung.example/app")
		hung <- err
	}()
	helper, err := os.Open(running) // returns once the helper has started
	if err != nil {
		t.Fatal(err)
	}
	defer helper.Close()

	if got, err := grantedCredentials(t.Context(), "r.example/app"); err != nil || got.Password != "pw" {
		t.Errorf("credentials for the working registry = %+v, %v, want its helper's password", got, err)
	}
	if len(hung) > 0 {
		t.Fatalf("the other registry waited until the hung helper ended with %v", <-hung)
	}
	if err := os.WriteFile(release, []byte("\n"), 0); err != nil {
		t.Fatal(err)
	}
	<-hung
}

func TestCredentials_HungHelperIsKilled(t *testing.T) {
	dir := setDockerConfig(t, `{"credsStore": "hung"}`, map[string]string{"hung": `sleep 600 3>"$DOCKER_CONFIG/running"`})
	setForTest(t, &credentialsTimeout, time.Second)
	running, err := os.OpenFile(makeFIFO(t, dir, "running"), os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer running.Close()

	_, err = grantedCredentials(t.Context(), "r.example/app")
	if failed, ok := errors.AsType[*CredentialsError](err); !ok || !failed.TimedOut {
		t.Errorf("got %v, want a timeout", err)
	}
	_ = running.SetReadDeadline(time.Now().Add(time.Minute))
	if _, err := io.ReadAll(running); err != nil { // returns once no process has the FIFO open
		t.Errorf("the helper's child is still running: %v", err)
	}
}

func makeFIFO(t *testing.T, dir, file string) (path string) {
	path = filepath.Join(dir, file)
	if err := syscall.Mkfifo(path, 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}
