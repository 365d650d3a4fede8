package tenants

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/cmdline"
	"github.com/gangd/gangd/internal/command/internal/display"
	"github.com/gangd/gangd/internal/command/internal/exit"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/timespan"
)

// TokenCommand implements "gangd token".
type TokenCommand struct {
	name, role, tenant, scope, node, secretFile string
	ttl                                         time.Duration
	asJSON                                      bool
}

// Describe returns the command's name and help text.
func (*TokenCommand) Describe() cmdline.Description {
	return cmdline.Description{
		Name:      "token",
		Arguments: " create | list | revoke ID",
		Synopsis:  "Manage access tokens",
		Text: "Tokens are required if the agent configuration has an auth block. A token's secret\n" +
			"is shown only once, on creation. Commands authenticate with the secret in\n" +
			"GANGD_TOKEN, or in the file named by GANGD_TOKEN_FILE. If neither is set and\n" +
			"GANGD_NOMAD_LOGIN=1, they use the Nomad ACL token in NOMAD_TOKEN.",
	}
}

// Flags declares the command's options.
func (cmd *TokenCommand) Flags(_ *terminal.Terminal, flags *flag.FlagSet) {
	flags.StringVar(&cmd.role, "role", "", "For create: the token's `ROLE`. An operator has full access, a tenant can access\n"+
		"only its own gangs, and a node can only report its GPUs and lanes. A viewer has\n"+
		"read-only access to metrics and cluster state.")
	flags.StringVar(&cmd.tenant, "tenant", "", "For create: the tenant's `NAME`. Implies -role=tenant.")
	flags.StringVar(&cmd.scope, "scope", "", "For create: restrict a tenant token to one `API`, videos or gangs.")
	flags.StringVar(&cmd.node, "node", "", "For create: restrict the token to the Nomad node with this `NAME` or ID. Implies\n-role=node.")
	flags.StringVar(&cmd.name, "name", "", "For create: a descriptive `NAME`.")
	timespan.Var(flags, &cmd.ttl, "ttl", 0, "For create: expire the token after this `TIME`, such as 30d.")
	flags.StringVar(&cmd.secretFile, "out", "", "For create: write the secret to a new `FILE` with mode 0600 instead of printing it.")
	flags.BoolVar(&cmd.asJSON, "json", false, "Print the API response as JSON, without the secret.")
}

// Run executes the command, and returns its exit code.
func (cmd *TokenCommand) Run(ctx context.Context, t *terminal.Terminal, c *client.Client, args []string) int {
	var err error
	var all client.Tokens
	switch {
	case len(args) == 1 && args[0] == "create":
		return cmd.createToken(ctx, t, c)
	case len(args) == 1 && args[0] == "list":
		all, err = c.Tokens(ctx)
	case len(args) == 2 && args[0] == "revoke":
		all, err = c.RevokeToken(ctx, args[1])
	default:
		return cmdline.UsageError(t, "expected create, list or revoke ID")
	}
	if err != nil {
		return cmdline.Fail(ctx, t, err)
	}
	return showTokens(t, all, cmd.asJSON)
}

func (cmd *TokenCommand) request() (client.TokenRequest, error) {
	role := client.Role(cmd.role)
	switch {
	case cmd.tenant != "" && role == "":
		role = client.RoleTenant
	case cmd.node != "" && role == "":
		role = client.RoleNode
	case cmd.scope != "" && role == "":
		return client.TokenRequest{}, errors.New("-scope requires -tenant")
	case role == "":
		return client.TokenRequest{}, errors.New("-role is required: operator, viewer, tenant or node")
	}
	if cmd.asJSON && cmd.secretFile == "" {
		return client.TokenRequest{}, errors.New("-json requires -out, because the JSON output omits the secret")
	}
	return client.TokenRequest{Name: cmd.name, Role: role, Tenant: cmd.tenant, Scope: client.Scope(cmd.scope), Node: cmd.node, TTLMillis: cmd.ttl.Milliseconds()}, nil
}

func (cmd *TokenCommand) createToken(ctx context.Context, t *terminal.Terminal, c *client.Client) int {
	req, err := cmd.request()
	if err != nil {
		return cmdline.UsageError(t, "%v", err)
	}
	var file io.WriteCloser
	if cmd.secretFile != "" { // create the file first, so that a failure cannot lose the secret
		file, err = os.OpenFile(cmd.secretFile, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
		if err != nil {
			return cmdline.Fail(ctx, t, fmt.Errorf("create token file: %w", err))
		}
	}
	created, err := createAndSave(ctx, c, req, file)
	if err != nil {
		if file != nil {
			os.Remove(cmd.secretFile)
		}
		return cmdline.Fail(ctx, t, err)
	}
	if cmd.asJSON {
		return t.PrintJSON(created.Token)
	}
	secret := [2]string{"Secret", created.Secret}
	if file != nil {
		secret = [2]string{"Secret file", cmd.secretFile}
	}
	fmt.Fprintln(t.Out, display.KeyValues([][2]string{
		{"ID", created.ID}, {"Name", created.Name}, {"Role", string(created.Role)}, {"Tenant", created.Tenant}, {"Scope", string(created.Scope)}, {"Node", created.Node},
		{"Expires", expiresText(t, created.Token)}, secret,
	}))
	return exit.OK
}

// createAndSave creates a token. Unless file is nil, it writes the secret to it, and closes it.
func createAndSave(ctx context.Context, c *client.Client, req client.TokenRequest, file io.WriteCloser) (created client.CreatedToken, err error) {
	if file != nil {
		defer func() { err = errors.Join(err, file.Close()) }()
	}
	created, err = c.CreateToken(ctx, req)
	if err != nil {
		return created, err
	}
	if file != nil {
		if _, err := fmt.Fprintln(file, created.Secret); err != nil {
			return created, fmt.Errorf("token %s was created but its secret could not be saved; revoke it: %w", created.ID, err)
		}
	}
	return created, nil
}

func expiresText(t *terminal.Terminal, token client.Token) string {
	if token.Expires == 0 {
		return "never"
	}
	return "in " + display.Duration(display.UnixMilli(token.Expires).Sub(t.Now()))
}

func showTokens(t *terminal.Terminal, all client.Tokens, asJSON bool) int {
	if asJSON {
		return t.PrintJSON(all)
	}
	if len(all.Tokens) == 0 {
		fmt.Fprintln(t.Out, "No tokens")
		return exit.OK
	}
	rows := [][]string{{"ID", "Name", "Role", "Tenant", "Scope", "Node", "Created", "Expires"}}
	for _, token := range all.Tokens {
		rows = append(rows, []string{token.ID, token.Name, string(token.Role), token.Tenant, string(token.Scope), token.Node,
			display.Duration(t.Now().Sub(display.UnixMilli(token.Created))) + " ago", expiresText(t, token)})
	}
	fmt.Fprintln(t.Out, t.Fit(display.Table(rows)))
	return exit.OK
}
