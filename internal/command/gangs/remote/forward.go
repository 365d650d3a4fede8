package remote

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net"
	"net/url"
	"strconv"
	"strings"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/cmdline"
	"github.com/gangd/gangd/internal/command/internal/exit"
	"github.com/gangd/gangd/internal/command/internal/lookup"
	"github.com/gangd/gangd/internal/command/internal/terminal"
)

// portPair is the argument [LOCAL:]PORT.
type portPair struct {
	local, remote int
	// localGiven is set if the user gave the local port, so no other port may be used.
	localGiven bool
}

// ForwardCommand implements "gangd forward".
type ForwardCommand struct {
	member int
	// ports is parsed from the arguments by Check.
	ports portPair
}

// Describe returns the command's name and help text.
func (*ForwardCommand) Describe() cmdline.Description {
	return cmdline.Description{
		Name:      "forward",
		Arguments: " ID [LOCAL:]PORT",
		Synopsis:  "Forward a local port to a gang, for TensorBoard or Jupyter",
		Text: "Listens on 127.0.0.1, prints the URL, and forwards connections to a TCP port that the\n" +
			"gang's own processes listen on, including those started with \"gangd exec\". The local\n" +
			"port is LOCAL, where 0 means any free port. By default it is PORT, unless that is in\n" +
			"use or the agent is on this machine. See \"gangd help ids\" for the forms of ID.\n\n" +
			"It waits for the gang to start, reconnects after a restart or a change of leader, and\n" +
			"exits with 0 when the gang ends. Ctrl-C stops forwarding, and leaves the gang running.\n\n" +
			"It needs the same permission as \"gangd exec\", and is recorded in the audit log. On\n" +
			"Linux, the local port accepts only your own programs and root's.",
	}
}

// Flags declares the command's options.
func (cmd *ForwardCommand) Flags(_ *terminal.Terminal, flags *flag.FlagSet) {
	flags.IntVar(&cmd.member, "member", 0, "Connect to member `N`, counting from 0.")
}

// Check validates the options and arguments.
func (cmd *ForwardCommand) Check(args []string) (err error) {
	switch {
	case len(args) != 2:
		return errors.New("forward takes an ID and a port")
	case cmd.member < 0:
		return errors.New("-member counts from 0")
	}
	cmd.ports, err = parsePortPair(args[1])
	return err
}

// Run executes the command, and returns its exit code.
func (cmd *ForwardCommand) Run(ctx context.Context, t *terminal.Terminal, c *client.Client, args []string) int {
	id, err := lookup.GangID(ctx, c, args[0])
	if err != nil {
		return cmdline.Fail(ctx, t, err)
	}
	f := &portForwarder{terminal: t, client: c, id: id, member: cmd.member, ports: cmd.ports}
	if err := f.run(ctx); err != nil {
		return cmdline.Fail(ctx, t, err)
	}
	return exit.OK
}

func parsePortPair(arg string) (portPair, error) {
	localText, remoteText, chosen := strings.Cut(arg, ":")
	if !chosen {
		remoteText = localText
	}
	if localText == "" {
		localText = "0"
	}
	local, localErr := strconv.ParseUint(localText, 10, 16)
	remote, remoteErr := strconv.ParseUint(remoteText, 10, 16)
	if localErr != nil || remoteErr != nil || remote == 0 {
		return portPair{}, fmt.Errorf("invalid port %q: expected PORT or LOCAL:PORT, such as 6006 or 8000:6006", arg)
	}
	return portPair{local: int(local), remote: int(remote), localGiven: chosen}, nil
}

// listen opens the local port. With an agent on loopback, as in `gangd dev`, the gang may run on this
// machine, and need its port number itself.
func (p portPair) listen(agentURL string) (net.Listener, error) {
	if !p.localGiven && isLoopbackURL(agentURL) {
		p.local = 0
	}
	listener, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", p.local))
	switch {
	case err == nil:
		return listener, nil
	case p.localGiven:
		return nil, fmt.Errorf("%w; choose another local port, or 0:%d for any", err, p.remote)
	}
	return net.Listen("tcp", "127.0.0.1:0")
}

func isLoopbackURL(address string) bool {
	u, err := url.Parse(address)
	return err == nil && (u.Hostname() == "localhost" || net.ParseIP(u.Hostname()).IsLoopback())
}
