package devcluster

import (
	"context"
	"fmt"
	"os"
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

// createCredentials generates the secrets that the cluster lacks, and its agents' certificate.
func (w *workdir) createCredentials(ctx context.Context, ports Ports) (Credentials, error) {
	if err := w.access(ctx, "secrets"); err != nil {
		return Credentials{}, err
	}
	if err := w.access(ctx, "certificate", w.bin()); err != nil {
		return Credentials{}, err
	}
	credentials := Credentials{Ports: ports}
	for name, token := range map[string]*string{
		"operator.gangd":  &credentials.GangdToken,
		"operator.nomad":  &credentials.NomadToken,
		"operator.consul": &credentials.ConsulToken,
	} {
		secret, err := os.ReadFile(w.secretPath(name))
		if err != nil {
			return Credentials{}, err
		}
		*token = strings.TrimSpace(string(secret))
	}
	return credentials, nil
}
