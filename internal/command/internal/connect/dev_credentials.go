package connect

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/devcluster"
)

// DevCredentials returns the credentials of the caller's development cluster at an agent's address,
// or devcluster.ErrNoCluster.
func DevCredentials(ctx context.Context, t *terminal.Terminal, address string) (devcluster.Credentials, error) {
	ports, local := devcluster.PortsOf(address)
	// Without root, jobs run as the cluster's owner. They must not become its operator by calling gangd.
	inGang := t.Getenv("GANGD_GANG_ID") != ""
	if !local || inGang {
		return devcluster.Credentials{}, devcluster.ErrNoCluster
	}
	return devcluster.FindCredentials(ctx, ports)
}

// ErrDevCluster wraps the reason why a running development cluster gives the caller no token.
var ErrDevCluster = errors.New("no token")

// useDevCluster makes a client act as the owner of the development cluster at its address, if there is one.
func useDevCluster(ctx context.Context, t *terminal.Terminal, config *client.Config) error {
	dev, err := DevCredentials(ctx, t, config.Address)
	if errors.Is(err, devcluster.ErrNoCluster) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("%w: %w", ErrDevCluster, err)
	}
	// The address may say localhost, which can also mean [::1], where another user may listen.
	config.Address = dev.Ports.GangdURL()
	config.HTTPClient = &http.Client{Transport: devcluster.NewOwnerTransport(dev.Ports)}
	return nil
}

// DefaultDevCredentials returns the credentials of the development cluster at GANGD_ADDR.
func DefaultDevCredentials(ctx context.Context, t *terminal.Terminal) (devcluster.Credentials, error) {
	return DevCredentials(ctx, t, cmp.Or(t.Getenv("GANGD_ADDR"), client.DefaultAddress))
}

// StaleDevTokenHint explains a refusal by the caller's development cluster. It is empty for other errors.
func StaleDevTokenHint(ctx context.Context, t *terminal.Terminal, failure error) string {
	if client.ErrorCode(failure) != client.CodeUnauthenticated {
		return ""
	}
	dev, err := DefaultDevCredentials(ctx, t)
	if err != nil {
		return ""
	}
	return "To use the current tokens of your development cluster, run: " + DevEnvironmentCommand(dev.Ports)
}

// DevEnvironmentCommand returns the shell command that loads a cluster's addresses and tokens.
func DevEnvironmentCommand(ports devcluster.Ports) string {
	if ports.Base == devcluster.DefaultBasePort {
		return `eval "$(gangd dev -env)"`
	}
	return fmt.Sprintf(`eval "$(gangd dev -env -base-port %d)"`, ports.Base)
}
