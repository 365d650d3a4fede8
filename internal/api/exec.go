package api

import (
	"context"
	"fmt"
	"maps"
	"math"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/coder/websocket"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/api/rest"
	"github.com/gangd/gangd/internal/auth"
	"github.com/gangd/gangd/internal/auth/audit"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// Execs opens sessions to the lanes of running gangs.
type Execs interface {
	// Open returns a session that lasts until ctx ends. The end of ctx kills the session's command. If port is not 0,
	// the session carries a tunnel to that port instead of a command.
	//
	// The error is a *gang.RefusedError if the lane does not allow the session. Otherwise, it wraps gang.ErrNotNow.
	Open(ctx context.Context, id gang.ID, attempt int, member client.MemberStatus, port uint16) (ExecSession, error)
}

// ExecSession is a connection to a lane. Send and Recv may run concurrently, and block for a slow peer.
type ExecSession interface {
	// Start runs the request's command, with its terminal settings. It must be called before the other methods.
	Start(client.ExecRequest) error
	Send(client.ExecInput) error
	Recv() (client.ExecOutput, error)
}

var (
	execParameters = []string{"command", "member", "tty", "term", "rows", "columns"}
	termPattern    = regexp.MustCompile(`^[\w.+-]{0,64}$`)
)

// sessionKind holds the parts in which exec sessions and port-forwarding sessions differ.
type sessionKind struct {
	parse  func(rawQuery string) (sessionRequest, error)
	limits *execLimits
}

// sessionRequest is a parsed request for a session. It has either a command or a port.
type sessionRequest struct {
	client.ExecRequest
	port uint16
}

func (s *Server) exec(w http.ResponseWriter, r *http.Request) error {
	return s.serveSession(w, r, sessionKind{parse: parseExecRequest, limits: s.execLimits})
}

// serveSession serves an exec or port-forwarding session. It validates the request before the upgrade to WebSocket,
// so that a refusal is an ordinary HTTP response. It writes the audit entry before it starts the command, so that no
// command runs unrecorded.
func (s *Server) serveSession(w http.ResponseWriter, r *http.Request, kind sessionKind) error {
	entry := &audit.Exec{Event: audit.ExecDenied}
	rest.InfoOf(r).Exec = entry
	g, req, err := s.checkExec(r, kind, entry)
	if err != nil {
		return denyExec(entry, err)
	}
	member := g.Lanes[req.Member]
	limiter, release, err := kind.limits.acquire(g.Tenant, gang.LaneID(member.Lane))
	if err != nil {
		return denyExec(entry, err)
	}
	defer release()
	ctx, cancel := context.WithCancelCause(r.Context())
	defer cancel(nil)
	session, err := s.execs.Open(ctx, g.ID, g.Attempt, member, req.port)
	if err != nil {
		return denyExec(entry, err)
	}
	conn, err := websocket.Accept(w, r, &websocket.AcceptOptions{InsecureSkipVerify: true}) // checkExec has checked the origin
	if err != nil {
		entry.Error = "invalid WebSocket handshake"
		return nil // websocket.Accept has already sent the error response
	}
	defer conn.CloseNow()
	entry.Event = audit.ExecStarted
	entry.Attempt = g.Attempt
	s.writeAudit(w, r, rest.InfoOf(r))
	last := execRelay{conn, session, limiter, execStallTimeout}.run(ctx, cancel, s.eventStreams.Closing, req.ExecRequest)
	rest.InfoOf(r).Exec = &audit.Exec{Event: audit.ExecEnded, Gang: entry.Gang, Attempt: g.Attempt, Member: req.Member, Port: req.port, ExitCode: last.ExitCode, Error: last.Error}
	return nil
}

func denyExec(entry *audit.Exec, err error) error {
	entry.Error = auth.Redact(problemOf(err).Message)
	return err
}

// checkExec validates a request, and records the requested gang, member, command and port in the audit entry.
func (s *Server) checkExec(r *http.Request, kind sessionKind, entry *audit.Exec) (g ganginfo.Status, req sessionRequest, err error) {
	name := kind.limits.name
	req, parseErr := kind.parse(r.URL.RawQuery)
	if parseErr == nil {
		entry.Member = req.Member
		entry.Port = req.port
		for _, arg := range req.Command {
			entry.Command = append(entry.Command, auth.Redact(arg))
		}
	}
	id, err := gangID(r)
	if err != nil {
		return g, req, err
	}
	entry.Gang = string(id)
	ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
	defer cancel()
	g, err = s.queueFor(r).Gang(ctx, id)
	if err != nil {
		return g, req, err
	}
	switch {
	case parseErr != nil:
		err = parseErr
	// Browsers let any page open a WebSocket, and always send its Origin. They cannot add a token, so this check is
	// needed only without authentication.
	case s.gate == nil && r.Header.Get("Origin") != "":
		err = &rest.Problem{Status: http.StatusForbidden, Code: client.CodeForbidden, Message: name + " accepts no Origin header while authentication is disabled: omit it, or enable authentication"}
	case !strings.EqualFold(r.Header.Get("Upgrade"), "websocket"):
		err = rest.Invalid("Upgrade", "%s requires a WebSocket connection; a proxy must forward the Upgrade header", name)
	case g.State != gang.Running:
		err = notRunning("gang %s is %s; %s requires a running gang", g.ID, g.State, name)
	case req.Member >= len(g.Lanes):
		err = rest.Invalid("member", "member must be an integer from 0 to %d for this gang", len(g.Lanes)-1)
	case g.Lanes[req.Member].LaneState != string(gang.LaneBusy):
		err = notRunning("member %d of %s is not running; choose another member", req.Member, g.ID)
	}
	return g, req, err
}

func notRunning(format string, args ...any) *rest.Problem {
	return &rest.Problem{Status: http.StatusConflict, Code: client.CodeNotRunning, Message: fmt.Sprintf(format, args...)}
}

// parseSessionQuery parses a query that may have only the known parameters.
func parseSessionQuery(rawQuery string, known []string) (url.Values, error) {
	values, err := url.ParseQuery(rawQuery) // URL.Query would drop a malformed argument
	if err != nil {
		return nil, rest.Invalid("", "invalid query: %v", err)
	}
	for _, name := range slices.Sorted(maps.Keys(values)) {
		if !slices.Contains(known, name) {
			return nil, rest.Invalid(name, "unknown parameter %.64q: expected %s", name, strings.Join(known, ", "))
		}
	}
	return values, nil
}

// queryUint16 parses a query parameter as a uint16. It returns 0 if the parameter is absent.
func queryUint16(values url.Values, name string) (uint16, error) {
	n, err := strconv.ParseUint(values.Get(name), 10, 16)
	if err != nil && values.Has(name) {
		return 0, rest.Invalid(name, "%s must be an integer from 0 to %d", name, math.MaxUint16)
	}
	return uint16(n), nil
}

func parseExecRequest(rawQuery string) (req sessionRequest, _ error) {
	values, err := parseSessionQuery(rawQuery, execParameters)
	if err != nil {
		return req, err
	}
	numbers := make(map[string]uint16)
	for _, name := range []string{"member", "rows", "columns"} {
		numbers[name], err = queryUint16(values, name)
		if err != nil {
			return req, err
		}
	}
	req.ExecRequest = client.ExecRequest{
		Member: int(numbers["member"]), Command: values["command"], TTY: values.Get("tty") == "true", Term: values.Get("term"),
		Size: client.TerminalSize{Rows: numbers["rows"], Columns: numbers["columns"]},
	}
	switch commandLine := strings.Join(req.Command, " "); {
	case values.Get("command") == "" || commandLine[0] == '-': // a launcher would parse it as an option
		return req, rest.Invalid("command", "command must begin with a program's name or path; repeat the parameter for each argument")
	case len(commandLine) > gang.MaxOverrideBytes || strings.ContainsRune(commandLine, 0):
		return req, rest.Invalid("command", "command must have at most %d bytes, and no NUL; send a long script to stdin", gang.MaxOverrideBytes)
	case values.Has("tty") && !req.TTY && values.Get("tty") != "false":
		return req, rest.Invalid("tty", "tty must be true or false")
	case !termPattern.MatchString(req.Term):
		return req, rest.Invalid("term", "term must be a terminal type, such as xterm-256color")
	}
	return req, nil
}
