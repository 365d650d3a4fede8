package devcluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/gangd/gangd/terraform/dev"
)

// installScripts writes the scripts of terraform/dev, and the environment file that they source.
func (w *workdir) installScripts() error {
	errs := []error{os.WriteFile(filepath.Join(w.path, "env"), []byte(w.ownerEnvironment()), 0o600)}
	for _, name := range []string{"access.sh", "agent.sh", "cluster.sh", "process.sh"} {
		script, err := dev.Files.ReadFile(name)
		errs = append(errs, err, os.WriteFile(filepath.Join(w.path, name), script, 0o700))
	}
	return errors.Join(errs...)
}

// environment returns shell code that unsets the addresses and credentials of the user's other clusters.
func (w *workdir) environment() string {
	return `unset "${!CONSUL_@}" "${!GANGD_@}" "${!HCP_@}" "${!NOMAD_@}" "${!VAULT_@}"` + "\nexport TMPDIR=" + w.path + "/tmp\n"
}

// ownerEnvironment adds the servers' addresses and management tokens to environment. Nomad agents must not get it,
// because tasks inherit their agent's environment.
func (w *workdir) ownerEnvironment() string {
	return w.environment() +
		fmt.Sprintf("export CONSUL_HTTP_ADDR=%s NOMAD_ADDR=%s\n", w.ports.ConsulURL(), w.ports.NomadURL()) +
		`export CONSUL_HTTP_TOKEN="$(cat ` + w.secretPath("operator.consul") + `)"` + "\n" +
		`export NOMAD_TOKEN="$(cat ` + w.secretPath("operator.nomad") + `)"` + "\n"
}

func (w *workdir) secretPath(name string) string { return filepath.Join(w.path, "secrets", name) }

// script returns the command `NAME VERB DIRECTORY ARGS...`. The command runs without a terminal, so that Ctrl-C does
// not reach it. It runs in the cluster's directory, which is how the cleaner finds it.
func (w *workdir) script(ctx context.Context, name, verb string, args ...string) *exec.Cmd {
	// Run the script through bash, because the temporary directory may be mounted noexec.
	cmd := exec.CommandContext(ctx, "bash", append([]string{filepath.Join(w.path, name), verb, w.path}, args...)...)
	cmd.Dir = w.path
	cmd.WaitDelay = time.Second
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	return cmd
}

// runScript runs a script and returns its output. If the script fails, the error is what it wrote to standard error.
func runScript(script *exec.Cmd) (string, error) {
	out, err := script.Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && len(exit.Stderr) > 0 {
		return "", errors.New(strings.TrimSpace(string(exit.Stderr)))
	}
	if err != nil {
		return "", fmt.Errorf("%s: %w", script, err)
	}
	return strings.TrimSpace(string(out)), nil
}

// agent holds the arguments with which agent.sh starts a daemon.
type agent struct {
	name, kind, address, config string
	arguments                   []string
}

// startAgent starts an agent, and waits until it responds.
func (w *workdir) startAgent(ctx context.Context, a agent) error {
	const sameUser = ""
	cmd := w.script(ctx, "agent.sh", "create", append([]string{a.name, a.kind, w.binDir(), a.address, sameUser}, a.arguments...)...)
	environment := w.environment()
	if a.kind == "gangd" {
		environment = w.ownerEnvironment()
	}
	cmd.Env = append(cmd.Environ(), "AGENT_CONFIG="+a.config, "AGENT_ENVIRONMENT="+environment)
	_, err := runScript(cmd)
	return err
}

// await waits for one of cluster.sh's conditions.
func (w *workdir) await(ctx context.Context, condition string, args ...string) error {
	_, err := runScript(w.script(ctx, "cluster.sh", condition, args...))
	return err
}

// runAccessScript runs a step of access.sh.
func (w *workdir) runAccessScript(ctx context.Context, step string, args ...string) error {
	_, err := runScript(w.script(ctx, "access.sh", step, args...))
	return err
}

// watch blocks until ctx ends, or until an agent exits that agent.sh did not stop. It always returns an error.
func (w *workdir) watch(ctx context.Context) error {
	_, err := runScript(w.script(ctx, "agent.sh", "watch"))
	return cmp.Or(err, errors.New("agent.sh watch was interrupted"))
}

func (w *workdir) binDir() string { return filepath.Join(w.path, "bin") }
