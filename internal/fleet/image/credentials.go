package image

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"github.com/google/go-containerregistry/pkg/authn"
	"golang.org/x/sync/singleflight"
)

// credentialReaderName is argv[0] of the child process that reads the agent's Docker credentials.
// The agent does not read them itself, because authn.DefaultKeychain holds one lock for all
// registries while a credential helper runs, and cannot interrupt the helper.
const credentialReaderName = "gangd-read-credentials"

// credentialsTimeout limits one run of the credential reader. It must be less than resolveTimeout. Tests shorten it.
var credentialsTimeout = 10 * time.Second

// credentialReads lets concurrent pulls from a registry share one run of its helper. Results are not cached.
var credentialReads singleflight.Group

// CredentialsError reports that the agent's Docker configuration or credential helper failed.
// It wraps ErrUnavailable, because the pull can succeed once that is repaired.
type CredentialsError struct {
	Registry string
	TimedOut bool
	// Detail includes the helper's output. Only operators may see it, so Error omits it.
	Detail string
}

// Error implements error.
func (e *CredentialsError) Error() string {
	problem := "Docker configuration or credential helper for %s failed"
	if e.TimedOut {
		problem = "Docker credential helper for %s timed out"
	}
	return fmt.Sprintf("the agent's "+problem+"; an operator can find the cause in the leader's log", e.Registry)
}

// Unwrap returns ErrUnavailable.
func (*CredentialsError) Unwrap() error { return ErrUnavailable }

// credentialKey is the key to look up in the Docker configuration: REGISTRY or REGISTRY/PATH.
type credentialKey string

// String implements authn.Resource.
func (k credentialKey) String() string { return string(k) }

// RegistryStr implements authn.Resource.
func (k credentialKey) RegistryStr() string {
	registry, _, _ := strings.Cut(string(k), "/")
	return registry
}

// readerOutput is the JSON that the credential reader prints. It is a separate type because the JSON methods of
// authn.AuthConfig would add an "auth" field.
type readerOutput authn.AuthConfig

// The credential reader starts here rather than in main, so that it works in any program that imports this package.
func init() {
	if len(os.Args) != 2 || os.Args[0] != credentialReaderName {
		return
	}
	if err := printCredentials(credentialKey(os.Args[1])); err != nil {
		fmt.Fprintln(os.Stderr, err)
		syscall.Exit(1)
	}
	syscall.Exit(0)
}

func printCredentials(key credentialKey) error {
	auth, err := authn.DefaultKeychain.Resolve(key)
	if err != nil {
		return err
	}
	config, err := auth.Authorization()
	if err != nil {
		return err
	}
	return json.NewEncoder(os.Stdout).Encode(readerOutput(*config))
}

// credentials returns the credentials for the pull, in the same order as Nomad's Docker driver: the job's own, then
// the agent's, and otherwise none. It runs the credential helper each time, so the token is always current.
func (im *Image) credentials(ctx context.Context) (authn.Authenticator, error) {
	switch gangAuth := im.pull.Auth; {
	case gangAuth != nil:
		return &authn.Basic{Username: gangAuth.Username, Password: gangAuth.Password}, nil
	case im.pull.Tenant == "": // Podman's auth.json can have an entry for a single repository
		return agentCredentials(ctx, credentialKey(im.repo.String()))
	case im.pull.UsesGrant(): // pass only the host, so that no tenant-chosen text reaches a helper or starts another process
		return agentCredentials(ctx, credentialKey(im.repo.RegistryStr()))
	}
	return authn.Anonymous, nil
}

// agentCredentials returns the agent's credentials for the key, or authn.Anonymous if it has none.
func agentCredentials(ctx context.Context, key credentialKey) (authn.Authenticator, error) {
	read := credentialReads.DoChan(key.String(), func() (any, error) { return readCredentials(key) })
	select {
	case result := <-read:
		if result.Err != nil {
			return nil, result.Err
		}
		return result.Val.(authn.Authenticator), nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// readCredentials runs the reader. After credentialsTimeout, it kills the reader and the helper's processes.
func readCredentials(key credentialKey) (authn.Authenticator, error) {
	ctx, cancel := context.WithTimeout(context.Background(), credentialsTimeout)
	defer cancel()
	cmd := selfCommand(ctx, credentialReaderName, key.String())
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	cmd.WaitDelay = time.Second
	output, err := cmd.Output()
	if errors.Is(err, exec.ErrWaitDelay) { // the helper succeeded, but a daemon such as gpg-agent still has its output open
		err = nil
	}
	var config readerOutput
	if err == nil {
		err = json.Unmarshal(output, &config)
	}
	if err != nil {
		return nil, &CredentialsError{Registry: key.RegistryStr(), TimedOut: ctx.Err() != nil, Detail: failureDetail(err)}
	}
	if config == (readerOutput{}) {
		return authn.Anonymous, nil
	}
	return authn.FromConfig(authn.AuthConfig(config)), nil
}

// failureDetail returns the standard error of a failed reader and its helper, or else err.
func failureDetail(err error) string {
	var printed string
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		printed = strings.TrimSpace(string(exit.Stderr))
	}
	return fmt.Sprintf("%.2000s", cmp.Or(printed, err.Error()))
}
