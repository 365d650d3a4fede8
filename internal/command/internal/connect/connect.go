package connect

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"flag"
	"fmt"
	"net"
	"net/http"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/auth/tlsconfig"
	"github.com/gangd/gangd/internal/auth/tokens"
	"github.com/gangd/gangd/internal/command/internal/buildinfo"
	"github.com/gangd/gangd/internal/command/internal/terminal"
)

// Connector creates a client for the agent that -address or the environment names.
type Connector struct {
	// Address is the value of -address. If it is empty, GANGD_ADDR or the default address is used.
	Address string
}

// Declare declares -address.
func (conn *Connector) Declare(flags *flag.FlagSet) {
	flags.StringVar(&conn.Address, "address", "", "The `URL` of a gangd agent. Default: GANGD_ADDR, or "+client.DefaultAddress+".")
}

// Connect returns a client with the token and TLS settings of the environment. Call it after the flags are parsed.
func (conn *Connector) Connect(ctx context.Context, t *terminal.Terminal) (*client.Client, error) {
	token, err := Token(t)
	if token == "" && err == nil {
		token, err = nomadToken(t, conn.Address)
	}
	if err != nil {
		return nil, err
	}
	// Without a server name, net/http verifies the host of the address.
	tlsConfig, err := tlsconfig.Files{CA: t.Getenv("GANGD_CACERT")}.Client(t.Getenv("GANGD_TLS_SERVER_NAME"))
	if err != nil {
		return nil, fmt.Errorf("GANGD_CACERT: %w", err)
	}
	config := client.Config{
		Address: cmp.Or(conn.Address, t.Getenv("GANGD_ADDR"), client.DefaultAddress), Token: token, TLS: tlsConfig,
		RetryTimeout: cmp.Or(t.RetryTimeout, -1), UserAgent: "gangd/" + buildinfo.Version,
	}
	if token == "" {
		if err := useDevCluster(ctx, t, &config); err != nil {
			return nil, err
		}
	}
	c, err := client.New(config)
	if err != nil {
		return nil, fmt.Errorf("%w; check -address and GANGD_ADDR", err)
	}
	return c, nil
}

// Hint suggests a fix for a connection error. It is empty for other errors.
func Hint(err error) string {
	switch {
	case !errors.As(err, new(*client.ConnectionError)):
		return ""
	case errors.As(err, new(x509.UnknownAuthorityError)):
		return "Set GANGD_CACERT to the CA certificate that signed the agent's certificate."
	case errors.As(err, new(x509.HostnameError)):
		return "Set GANGD_TLS_SERVER_NAME to a name in the agent's certificate."
	case errors.Is(err, http.ErrSchemeMismatch), errors.As(err, new(tls.RecordHeaderError)):
		return "The agent may not have TLS enabled. Try an http:// address."
	case timedOutAfterConnect(err):
		return "The agent accepted the connection, but did not answer in time. Check its log, or run \"gangd doctor -config FILE\" on its host."
	}
	return `Set the address with -address or GANGD_ADDR, start an agent with "gangd agent", or start a dev cluster with "gangd dev".`
}

// timedOutAfterConnect reports whether a request timed out after its connection was established.
func timedOutAfterConnect(err error) bool {
	op, _ := errors.AsType[*net.OpError](err)
	timeout, _ := errors.AsType[net.Error](err)
	return timeout != nil && timeout.Timeout() && (op == nil || op.Op == "read" || op.Op == "write")
}

// IsOutage reports whether the agent or the blob store was unavailable, as opposed to a refusal of the request.
func IsOutage(err error) bool {
	refusal, isResponse := errors.AsType[*client.Error](err)
	return !isResponse || refusal.RetryAfter > 0 || refusal.StatusCode >= http.StatusInternalServerError
}

// Token returns the secret in GANGD_TOKEN, or else in the file that GANGD_TOKEN_FILE names. It returns "" if neither is
// set.
func Token(t *terminal.Terminal) (string, error) {
	if secret := t.Getenv("GANGD_TOKEN"); secret != "" {
		return secret, nil
	}
	path := t.Getenv("GANGD_TOKEN_FILE")
	if path == "" {
		return "", nil
	}
	secret, err := tokens.ReadSecret(path)
	if err != nil {
		return "", fmt.Errorf("GANGD_TOKEN_FILE: %w", err)
	}
	return secret, nil
}
