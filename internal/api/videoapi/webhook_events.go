package videoapi

import (
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/api/rest"
	"github.com/gangd/gangd/internal/auth"
	"github.com/gangd/gangd/internal/video"
)

// scopeOf returns the scope that a token needs to receive an event.
func scopeOf(event string) auth.Scope {
	if slices.Contains(video.GangEvents, event) {
		return auth.ScopeGangs
	}
	return auth.ScopeVideos
}

// mayManage reports whether a token could have created the webhook. Other webhooks are hidden from that token.
func mayManage(caller auth.Token, e *video.Endpoint) bool {
	if caller.Role == auth.Tenant && caller.Tenant != e.Tenant {
		return false
	}
	return !slices.ContainsFunc(e.SubscribedEvents(), func(event string) bool { return !caller.Scope.Allows(scopeOf(event)) })
}

// selectEvents validates the events of a new webhook, and returns the list to store.
func (s *WebhookAPI) selectEvents(caller auth.Token, requested []string) ([]string, error) {
	known := video.GangEvents
	if s.hasVideos {
		known = slices.Concat(video.GangEvents, video.Events)
	}
	if len(requested) == 0 {
		if s.hasVideos && caller.Scope.Allows(auth.ScopeVideos) {
			return nil, nil // an empty list selects the default events of video.Endpoint
		}
		requested = video.GangEvents
	}
	for _, event := range requested {
		if !slices.Contains(known, event) {
			return nil, rest.Invalid("events", "unknown event %.40q: must be one of %s", event, strings.Join(known, ", "))
		}
		if needed := scopeOf(event); !caller.Scope.Allows(needed) {
			return nil, &rest.Problem{Status: http.StatusForbidden, Code: client.CodeForbidden, Param: "events",
				Message: fmt.Sprintf("permission denied for event %s: token %s has scope %s; ask an operator for a token with scope %s", event, caller.ID, caller.Scope, needed)}
		}
	}
	// Remove duplicates. An unbounded record would fit no transaction, and its failed commit would restart the video
	// service for all tenants.
	return slices.Compact(slices.Sorted(slices.Values(requested))), nil
}
