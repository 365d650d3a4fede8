package rest

import (
	"net/http"
)

// Handler writes the response to a request, or returns an error for the server to send.
type Handler func(w http.ResponseWriter, r *http.Request) error

// Mode specifies which agent serves a route, and for how long.
type Mode int

// The modes.
const (
	// Quick routes are served by the leader, with a timeout.
	Quick Mode = iota
	// Stream routes are served by the leader, for as long as the caller's token is valid.
	Stream
	// Local routes are served by the agent that receives the request.
	Local
	// LocalStream routes are served by the agent that receives the request, for as long as the caller's token is valid.
	LocalStream
	// LeaderIfKnown routes are served by the leader, or locally if none is known.
	LeaderIfKnown
)

// Route is one method of one path: its handler, who may call it, and its OpenAPI description.
type Route struct {
	Method, Path string
	Serve        Handler
	Access       Access
	Mode         Mode
	// CrossOrigin opens the path to the web origins that the videos block lists.
	CrossOrigin bool
	// TokenInForm also accepts the token as the field "token" of a posted form, which cannot set a header.
	TokenInForm bool

	// ID is the OpenAPI operationId, after which generated clients name their methods.
	ID, Summary string
	// Request is a value of the type that the handler decodes, or nil for no body.
	Request   any
	Responses Responses
	// Params names the query and header parameters, separated by spaces.
	Params string
	// Errors lists the route's error statuses, other than those that every route can return.
	Errors []int
}

// Responses maps each HTTP status to a value of the response's type. A nil value means no body.
type Responses map[int]any

// Form describes a body that is JSON or a multipart form with the fields of Of.
type Form struct{ Of any }

// File describes a body of one of these media types.
type File []string

// Events describes server-sent events whose data has the type of Of.
type Events struct{ Of any }

// MaxKeyBytes limits the Idempotency-Key header.
const MaxKeyBytes = 255
