package devcluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

// Credentials are the addresses and tokens with which the owner uses a cluster.
type Credentials struct {
	Ports       Ports `json:"-"`
	GangdToken  string
	NomadToken  string
	ConsulToken string
}

// tokenText matches the secrets that access.sh generates.
var tokenText = regexp.MustCompile(`^[0-9a-f-]{32,64}$`)

// valid reports whether all tokens are safe to pass to a shell.
func (c Credentials) valid() bool {
	return tokenText.MatchString(c.GangdToken) && tokenText.MatchString(c.NomadToken) && tokenText.MatchString(c.ConsulToken)
}

// Exports returns shell commands that point gangd, nomad and consul at the cluster.
func (c Credentials) Exports() string {
	return fmt.Sprintf("export GANGD_ADDR=%s GANGD_TOKEN=%s\n", c.Ports.GangdURL(), c.GangdToken) +
		fmt.Sprintf("export NOMAD_ADDR=%s NOMAD_TOKEN=%s\n", c.Ports.NomadURL(), c.NomadToken) +
		fmt.Sprintf("export CONSUL_HTTP_ADDR=%s CONSUL_HTTP_TOKEN=%s\n", c.Ports.ConsulURL(), c.ConsulToken)
}

// createSecrets generates the secrets that the cluster lacks, and its agents' certificate.
func (w *workdir) createSecrets(ctx context.Context) error {
	if err := w.runAccessScript(ctx, "secrets"); err != nil {
		return err
	}
	return w.runAccessScript(ctx, "certificate", w.binDir())
}

// ownerCredentials returns tokens that are valid only for this run of the cluster. Consul and Nomad must be running.
func (w *workdir) ownerCredentials(ctx context.Context) (Credentials, error) {
	holder := "operator"
	if w.data != nil { // the operator's secrets persist in the data directory
		holder = "owner"
		if err := w.runAccessScript(ctx, "issue", w.binDir()); err != nil {
			return Credentials{}, err
		}
	}
	gangd, gangdErr := readSecret(filepath.Join(w.path, "operator.token"))
	nomad, nomadErr := readSecret(w.secretPath(holder + ".nomad"))
	consul, consulErr := readSecret(w.secretPath(holder + ".consul"))
	credentials := Credentials{Ports: w.ports, GangdToken: gangd, NomadToken: nomad, ConsulToken: consul}
	return credentials, errors.Join(gangdErr, nomadErr, consulErr)
}

func readSecret(path string) (string, error) {
	secret, err := os.ReadFile(path)
	return strings.TrimSpace(string(secret)), err
}
