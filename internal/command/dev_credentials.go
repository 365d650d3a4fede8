package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/devcluster"
)

// devCredentials returns the credentials of the caller's development cluster at an agent's address,
// or devcluster.ErrNoCluster.
func (t *terminal) devCredentials(ctx context.Context, address string) (devcluster.Credentials, error) {
	ports, local := devcluster.PortsOf(address)
	// Without root, jobs run as the cluster's owner. They must not become its operator by calling gangd.
	inGang := t.getenv("GANGD_GANG_ID") != ""
	if !local || inGang {
		return devcluster.Credentials{}, devcluster.ErrNoCluster
	}
	return devcluster.FindCredentials(ctx, ports)
}

// errDevCluster wraps the reason why a running development cluster gives the caller no token.
var errDevCluster = errors.New("no token")

// useDevCluster makes a client act as the owner of the development cluster at its address, if there is one.
func (t *terminal) useDevCluster(ctx context.Context, config *client.Config) error {
	dev, err := t.devCredentials(ctx, config.Address)
	if errors.Is(err, devcluster.ErrNoCluster) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("%w: %w", errDevCluster, err)
	}
	// The address may say localhost, which can also mean [::1], where another user may listen.
	config.Address = dev.Ports.GangdURL()
	config.HTTPClient = &http.Client{Transport: devcluster.NewOwnerTransport(dev.Ports)}
	return nil
}

// ambientDevCredentials returns the credentials of the development cluster at GANGD_ADDR.
func (t *terminal) ambientDevCredentials(ctx context.Context) (devcluster.Credentials, error) {
	return t.devCredentials(ctx, cmp.Or(t.getenv("GANGD_ADDR"), client.DefaultAddress))
}

// staleDevTokenHint explains a refusal by the caller's development cluster. It is empty for other errors.
func (t *terminal) staleDevTokenHint(ctx context.Context, failure error) string {
	if client.ErrorCode(failure) != client.CodeUnauthenticated {
		return ""
	}
	dev, err := t.ambientDevCredentials(ctx)
	if err != nil {
		return ""
	}
	return "To use the current tokens of your development cluster, run: " + devEnvironmentCommand(dev.Ports)
}

// printDevEnvironment implements gangd dev -env.
func (t *terminal) printDevEnvironment(ctx context.Context, ports devcluster.Ports) int {
	credentials, err := t.devCredentials(ctx, ports.GangdURL())
	if errors.Is(err, devcluster.ErrNoCluster) {
		err = fmt.Errorf("you have no development cluster with -base-port %d: start one with gangd dev", ports.Base)
	}
	if err != nil {
		fmt.Fprintf(t.err, "Error: %v\n", err)
		return exitRefused
	}
	fmt.Fprint(t.out, credentials.Exports())
	return exitOK
}

// devEnvironmentCommand returns the shell command that loads a cluster's addresses and tokens.
func devEnvironmentCommand(ports devcluster.Ports) string {
	if ports.Base == devcluster.DefaultBasePort {
		return `eval "$(gangd dev -env)"`
	}
	return fmt.Sprintf(`eval "$(gangd dev -env -base-port %d)"`, ports.Base)
}
