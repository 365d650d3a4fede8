package command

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
)

// addressFlag declares -address. Call the result after the flags are parsed.
func (t *terminal) addressFlag(f *flag.FlagSet) func(context.Context) (*client.Client, error) {
	address := f.String("address", "", "The `URL` of a gangd agent. Default: GANGD_ADDR, or "+client.DefaultAddress+".")
	return func(ctx context.Context) (*client.Client, error) {
		token, err := t.ownToken()
		if token == "" && err == nil {
			token, err = t.nomadToken(*address)
		}
		if err != nil {
			return nil, err
		}
		// Without a server name, net/http verifies the host of the address.
		secure, err := tlsconfig.Files{CA: t.getenv("GANGD_CACERT")}.Client(t.getenv("GANGD_TLS_SERVER_NAME"))
		if err != nil {
			return nil, fmt.Errorf("GANGD_CACERT: %w", err)
		}
		config := client.Config{
			Address: cmp.Or(*address, t.getenv("GANGD_ADDR"), client.DefaultAddress), Token: token, TLS: secure,
			RetryTimeout: cmp.Or(t.patience, -1), UserAgent: "gangd/" + version,
		}
		if token == "" {
			if err := t.useDevCluster(ctx, &config); err != nil {
				return nil, err
			}
		}
		c, err := client.New(config)
		if err != nil {
			return nil, fmt.Errorf("%w; check -address and GANGD_ADDR", err)
		}
		return c, nil
	}
}

// cannotConnect reports an error of addressFlag's function, and returns the exit code.
func (t *terminal) cannotConnect(ctx context.Context, err error) int {
	if errors.Is(err, errDevCluster) {
		return t.fail(ctx, err)
	}
	return t.misuse("%v", err)
}

// withClient declares -address, and returns an action that passes act a client for it.
func (t *terminal) withClient(flags *flag.FlagSet, act func(context.Context, *client.Client, []string) int) func(context.Context, []string) int {
	connect := t.addressFlag(flags)
	return func(ctx context.Context, args []string) int {
		c, err := connect(ctx)
		if err != nil {
			return t.cannotConnect(ctx, err)
		}
		return act(ctx, c, args)
	}
}

// connectionHint suggests a fix for a connection error. It is empty for other errors.
func connectionHint(err error) string {
	switch {
	case !errors.As(err, new(*client.ConnectionError)):
		return ""
	case errors.As(err, new(x509.UnknownAuthorityError)):
		return "Set GANGD_CACERT to the CA certificate that signed the agent's certificate."
	case errors.As(err, new(x509.HostnameError)):
		return "Set GANGD_TLS_SERVER_NAME to a name in the agent's certificate."
	case errors.Is(err, http.ErrSchemeMismatch), errors.As(err, new(tls.RecordHeaderError)):
		return "The agent may not have TLS enabled. Try an http:// address."
	case timedOutConnected(err):
		return "The agent accepted the connection, but did not answer in time. Check its log, or run \"gangd doctor -config FILE\" on its host."
	}
	return `Set the address with -address or GANGD_ADDR, start an agent with "gangd agent", or start a dev cluster with "gangd dev".`
}

// timedOutConnected reports whether a request timed out after its connection was established.
func timedOutConnected(err error) bool {
	op, _ := errors.AsType[*net.OpError](err)
	timeout, _ := errors.AsType[net.Error](err)
	return timeout != nil && timeout.Timeout() && (op == nil || op.Op == "read" || op.Op == "write")
}
