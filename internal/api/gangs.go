package api

import (
	"context"
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/api/rest"
	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/timeline"
)

// DefaultListLimit is the page size of a list without ?limit=. MaxListLimit is the largest page size. Pages have a
// limit because building one occupies the leader's loop.
const (
	DefaultListLimit = 1000
	MaxListLimit     = 10_000
)

// parseWaitTimeout is how long a request waits for a slot in which to parse its body.
const parseWaitTimeout = 2 * time.Second

func gangID(r *http.Request) (gang.ID, error) {
	id, err := gang.ParseID(r.PathValue("id"))
	if err != nil {
		return "", rest.Invalid("id", "%v", err)
	}
	return id, nil
}

func (s *Server) submitGangs(w http.ResponseWriter, r *http.Request) error {
	specs, err := s.readGangs(r)
	if err != nil {
		return err
	}
	timeline.From(r.Context()).End("parse")
	return s.submitSpecs(w, r, specs)
}

// submitSpecs submits gangs for the caller. The gangs may use the caller's uploads, and the uploads of the tenants in
// uploadOwners.
func (s *Server) submitSpecs(w http.ResponseWriter, r *http.Request, specs []gang.Spec, uploadOwners ...string) error {
	if err := setOwner(specs, rest.InfoOf(r).Caller, rest.OwnerOf(r)); err != nil {
		return err
	}
	if err := bindIdempotencyKey(r, specs); err != nil {
		return err
	}
	accepted, err := s.findReplay(r, specs)
	if err == nil && len(accepted) == 0 {
		if err := s.bindUploads(r, specs, append(uploadOwners, rest.InfoOf(r).Caller.Tenant)); err != nil {
			return err
		}
		accepted, err = s.queueFor(r).Submit(r.Context(), specs)
	}
	if err != nil {
		return err
	}
	for _, g := range accepted {
		id := g.ID
		if g.Array != nil {
			id = g.Array.ID
		}
		rest.InfoOf(r).ChangedIDs = slices.Compact(append(rest.InfoOf(r).ChangedIDs, string(id)))
		if isReplay(g, specs[0].Submission) {
			w.Header().Set("Idempotent-Replayed", "true")
		}
	}
	if len(accepted) == 1 {
		w.Header().Set("Location", "/v1/gangs/"+string(accepted[0].ID))
	}
	phases := timeline.From(r.Context())
	phases.End("reply")
	w.Header().Set(timeline.Header, phases.String())
	rest.WriteJSON(w, http.StatusCreated, client.Gangs{Gangs: convertAll(accepted, GangView), Total: len(accepted)})
	return nil
}

func (s *Server) readGangs(r *http.Request) ([]gang.Spec, error) {
	kind, _, err := mime.ParseMediaType(r.Header.Get("Content-Type"))
	if err != nil {
		kind = ""
	}
	var parse func(string, []byte) ([]gang.Spec, error)
	switch {
	case kind == "application/json", strings.HasSuffix(kind, "+json"):
		parse = config.ParseGangsJSON
	case kind == "application/hcl", kind == "text/plain", kind == "text/x-hcl":
		parse = config.ParseGangs
	default:
		return nil, &rest.Problem{Status: http.StatusUnsupportedMediaType, Code: client.CodeUnsupportedMediaType, Param: "Content-Type",
			Message: fmt.Sprintf("unsupported Content-Type %q: use application/json or application/hcl", r.Header.Get("Content-Type"))}
	}
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return nil, fmt.Errorf("read request body: %w", asBadRequest(err))
	}
	timeout := time.NewTimer(parseWaitTimeout)
	defer timeout.Stop()
	select {
	case s.parseSlots <- struct{}{}:
		defer func() { <-s.parseSlots }()
	case <-timeout.C:
		return nil, fmt.Errorf("submission was not processed within %s: %w", parseWaitTimeout, gang.ErrOverloaded)
	case <-r.Context().Done():
		return nil, r.Context().Err()
	}
	return parse("request", body)
}

func (s *Server) getGang(w http.ResponseWriter, r *http.Request) error {
	g, err := s.requestedGang(r)
	if err != nil {
		return err
	}
	rest.WriteJSON(w, http.StatusOK, GangView(g))
	return nil
}

// requestedGang returns the gang in the request's path, as the caller may see it.
func (s *Server) requestedGang(r *http.Request) (ganginfo.Status, error) {
	id, err := gangID(r)
	if err != nil {
		return ganginfo.Status{}, err
	}
	return s.queueFor(r).Gang(r.Context(), id)
}

// cancelGang responds with 202 to a new cancellation, with 200 to a repeated one, and with 409 if the gang has
// succeeded or failed.
func (s *Server) cancelGang(w http.ResponseWriter, r *http.Request) error {
	g, err := s.requestedGang(r)
	if err != nil {
		return err
	}
	status := http.StatusOK
	if !isCancelRequested(g) && !g.State.Terminal() {
		status = http.StatusAccepted
		g, err = s.queueFor(r).Cancel(r.Context(), g.ID)
		if err != nil {
			return err
		}
	}
	if g.State.Terminal() && g.State != gang.Cancelled {
		return &rest.Problem{Status: http.StatusConflict, Code: client.CodeEnded, Param: "id", Message: fmt.Sprintf("%s has already %s", g.ID, g.State)}
	}
	rest.WriteJSON(w, status, GangView(g))
	return nil
}

func isCancelRequested(g ganginfo.Status) bool {
	return g.State == gang.Cancelled || g.State == gang.Stopping && g.Target == gang.Cancelled
}

func (s *Server) getCluster(w http.ResponseWriter, r *http.Request) error {
	nodes, err := s.scheduler.Nodes(r.Context(), r.URL.Query()["node"]...)
	if err != nil {
		return err
	}
	rest.WriteJSON(w, http.StatusOK, client.Cluster{Levels: s.levels, Nodes: nonNil(nodes)})
	return nil
}

// Health is the response of /healthz.
type Health struct {
	Status string `json:"status" jsonschema:"Always ok"`
}

func (s *Server) healthz(w http.ResponseWriter, _ *http.Request) error {
	rest.WriteJSON(w, http.StatusOK, Health{"ok"})
	return nil
}

func (s *Server) readyz(w http.ResponseWriter, _ *http.Request) error {
	if err := s.scheduler.Ready(); err != nil {
		return &rest.Problem{Status: http.StatusServiceUnavailable, Code: client.CodeNotReady, Message: err.Error(), RetryAfter: 1}
	}
	leader, self := s.scheduler.Leader()
	ready := client.Readiness{Status: "ready", Leading: self, Leader: leader}
	if s.failingTasks != nil {
		ready.Failing = s.failingTasks()
	}
	rest.WriteJSON(w, http.StatusOK, ready)
	return nil
}

// asBadRequest turns an error from reading a body, such as a truncation, into a 400. Errors that have a more specific
// response are returned unchanged.
func asBadRequest(err error) error {
	if p := problemOf(err); p.Code != client.CodeInternal || errors.Is(err, context.Canceled) {
		return err
	}
	return &rest.Problem{Status: http.StatusBadRequest, Code: client.CodeUnreadable, Message: "the request body is truncated", Cause: err}
}
