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
)

// Execs reaches the lanes of running gangs.
type Execs interface {
	// Open returns a session that lasts until ctx ends, which kills its command. Its error is a
	// *gang.RefusedError if the lane does not allow it, or wraps gang.ErrNotNow.
	Open(ctx context.Context, id gang.ID, attempt int, member gang.MemberStatus) (ExecSession, error)
}

// ExecSession is a connection to a lane. Send and Recv may run concurrently, and block for a slow peer.
type ExecSession interface {
	// Start uses the request's command and terminal. It precedes the other methods.
	Start(client.ExecRequest) error
	Send(client.ExecInput) error
	Recv() (client.ExecOutput, error)
}

var (
	execParameters = []string{"command", "member", "tty", "term", "rows", "columns"}
	termRule       = regexp.MustCompile(`^[\w.+-]{0,64}$`)
)

// exec starts the command only after the upgrade to WebSocket and the audit entry, so that a refusal is
// an ordinary response, and nothing runs unrecorded.
func (s *Server) exec(w http.ResponseWriter, r *http.Request) error {
	entry := &audit.Exec{Event: audit.ExecDenied}
	rest.VisitOf(r).Exec = entry
	g, req, err := s.checkExec(r, entry)
	if err != nil {
		return denyExec(entry, err)
	}
	member := g.Lanes[req.Member]
	limiter, release, err := s.execLimits.take(g.Tenant, member.Lane)
	if err != nil {
		return denyExec(entry, err)
	}
	defer release()
	ctx, cancel := context.WithCancelCause(r.Context())
	defer cancel(nil)
	session, err := s.execs.Open(ctx, g.ID, g.Attempt, member)
	if err != nil {
		return denyExec(entry, err)
	}
	conn, err := websocket.Accept(w, r, &websocket.AcceptOptions{InsecureSkipVerify: true}) // see checkExec
	if err != nil {
		entry.Error = "invalid WebSocket handshake"
		return nil // Accept has responded
	}
	defer conn.CloseNow()
	entry.Event, entry.Attempt = audit.ExecStarted, g.Attempt
	s.audited(w, r, rest.VisitOf(r))
	last := execRelay{conn, session, limiter, execStallTimeout}.run(ctx, cancel, s.eventStreams.Closing, req)
	rest.VisitOf(r).Exec = &audit.Exec{Event: audit.ExecEnded, Gang: entry.Gang, Attempt: g.Attempt, Member: req.Member, ExitCode: last.ExitCode, Error: last.Error}
	return nil
}

func denyExec(entry *audit.Exec, err error) error {
	entry.Error = auth.Hide(problemOf(err).Message)
	return err
}

// checkExec validates a request, and records in entry what it asks for.
func (s *Server) checkExec(r *http.Request, entry *audit.Exec) (g gang.Status, req client.ExecRequest, err error) {
	req, malformed := execRequest(r.URL.RawQuery)
	if malformed == nil {
		entry.Member = req.Member
		for _, arg := range req.Command {
			entry.Command = append(entry.Command, auth.Hide(arg))
		}
	}
	id, err := gangID(r)
	if err != nil {
		return g, req, err
	}
	entry.Gang = string(id)
	ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
	defer cancel()
	if g, err = s.queue(r).Gang(ctx, id); err != nil {
		return g, req, err
	}
	switch {
	case malformed != nil:
		err = malformed
	// Browsers let any page open a WebSocket, and always name its origin. They cannot add a token.
	case s.gate == nil && r.Header.Get("Origin") != "":
		err = &rest.Problem{Status: http.StatusForbidden, Code: client.CodeForbidden, Message: "exec accepts no Origin header while authentication is disabled: omit it, or enable authentication"}
	case !strings.EqualFold(r.Header.Get("Upgrade"), "websocket"):
		err = rest.Invalid("Upgrade", "exec requires a WebSocket connection; a proxy must forward the Upgrade header")
	case g.State != gang.Running:
		err = notRunning("gang %s is %s; exec requires a running gang", g.ID, g.State)
	case req.Member >= len(g.Lanes):
		err = rest.Invalid("member", "member must be an integer from 0 to %d for this gang", len(g.Lanes)-1)
	case g.Lanes[req.Member].LaneState != gang.LaneBusy:
		err = notRunning("member %d of %s is not running; choose another member", req.Member, g.ID)
	}
	return g, req, err
}

func notRunning(format string, args ...any) *rest.Problem {
	return &rest.Problem{Status: http.StatusConflict, Code: client.CodeNotRunning, Message: fmt.Sprintf(format, args...)}
}

func execRequest(rawQuery string) (req client.ExecRequest, _ error) {
	values, err := url.ParseQuery(rawQuery) // URL.Query would drop a malformed argument
	if err != nil {
		return req, rest.Invalid("command", "invalid query: %v", err)
	}
	for _, name := range slices.Sorted(maps.Keys(values)) {
		if !slices.Contains(execParameters, name) {
			return req, rest.Invalid(name, "unknown parameter %.64q: expected %s", name, strings.Join(execParameters, ", "))
		}
	}
	numbers := make(map[string]uint16)
	for _, name := range []string{"member", "rows", "columns"} {
		n, err := strconv.ParseUint(values.Get(name), 10, 16)
		if err != nil && values.Has(name) {
			return req, rest.Invalid(name, "%s must be an integer from 0 to %d", name, math.MaxUint16)
		}
		numbers[name] = uint16(n)
	}
	req = client.ExecRequest{
		Member: int(numbers["member"]), Command: values["command"], TTY: values.Get("tty") == "true", Term: values.Get("term"),
		Size: client.TerminalSize{Rows: numbers["rows"], Columns: numbers["columns"]},
	}
	switch all := strings.Join(req.Command, " "); {
	case values.Get("command") == "" || all[0] == '-': // a launcher would take it for an option
		return req, rest.Invalid("command", "command must begin with a program's name or path; repeat the parameter for each argument")
	case len(all) > gang.MaxOverrideBytes || strings.ContainsRune(all, 0):
		return req, rest.Invalid("command", "command must have at most %d bytes, and no NUL; send a long script to stdin", gang.MaxOverrideBytes)
	case values.Has("tty") && !req.TTY && values.Get("tty") != "false":
		return req, rest.Invalid("tty", "tty must be true or false")
	case !termRule.MatchString(req.Term):
		return req, rest.Invalid("term", "term must be a terminal type, such as xterm-256color")
	}
	return req, nil
}
