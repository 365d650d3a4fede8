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

// Connector creates a client for the agent that -address or the environment names.
type Connector struct {
	// Address is the value of -address. If it is empty, GANGD_ADDR or the default address is used.
	Address string
}

// Declare declares -address.
func (o *Connector) Declare(flags *flag.FlagSet) {
	flags.StringVar(&o.Address, "address", "", "The `URL` of a gangd agent. Default: GANGD_ADDR, or "+client.DefaultAddress+".")
}

// Connect returns a client with the token and TLS settings of the environment. Call it after the flags are parsed.
func (o *Connector) Connect(ctx context.Context, t *terminal) (*client.Client, error) {
	token, err := t.ownToken()
	if token == "" && err == nil {
		token, err = t.nomadToken(o.Address)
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
		Address: cmp.Or(o.Address, t.getenv("GANGD_ADDR"), client.DefaultAddress), Token: token, TLS: secure,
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

// cannotConnect reports an error of addressFlag's function, and returns the exit code.
func (t *terminal) cannotConnect(ctx context.Context, err error) int {
	if errors.Is(err, errDevCluster) {
		return t.fail(ctx, err)
	}
	return t.misuse("%v", err)
}

// APICommand is like Command, for a command that always needs an agent. Register it with WithClient.
type APICommand interface {
	Describe() Description
	Flags(t *terminal, flags *flag.FlagSet)
	Run(ctx context.Context, t *terminal, c *client.Client, args []string) int
}

// WithClient returns a Command that adds the option -address to cmd, and passes it a client for that agent.
func WithClient(cmd APICommand) Command { return &clientCommand{APICommand: cmd} }

// clientCommand implements Command and Checker for an APICommand.
type clientCommand struct {
	APICommand
	connector Connector
}

func (cmd *clientCommand) Flags(t *terminal, flags *flag.FlagSet) {
	cmd.APICommand.Flags(t, flags)
	cmd.connector.Declare(flags)
}

func (cmd *clientCommand) Check(args []string) error {
	if checker, ok := cmd.APICommand.(Checker); ok {
		return checker.Check(args)
	}
	return nil
}

func (cmd *clientCommand) Run(ctx context.Context, t *terminal, args []string) int {
	c, err := cmd.connector.Connect(ctx, t)
	if err != nil {
		return t.cannotConnect(ctx, err)
	}
	return cmd.APICommand.Run(ctx, t, c, args)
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
