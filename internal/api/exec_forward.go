package api

import (
	"math"
	"net/http"

	"github.com/gangd/gangd/internal/api/rest"
)

// forwardPort serves `gangd forward`. It opens the same kind of session as exec, with a tunnel in place of the
// command. The tunnel carries all of a browser's connections, and the agent relays it without parsing it.
func (s *Server) forwardPort(w http.ResponseWriter, r *http.Request) error {
	return s.serveSession(w, r, sessionKind{parse: parseForwardRequest, limits: s.forwardLimits})
}

func parseForwardRequest(rawQuery string) (req sessionRequest, _ error) {
	values, err := parseSessionQuery(rawQuery, []string{"port", "member"})
	if err != nil {
		return req, err
	}
	member, err := queryUint16(values, "member")
	if err != nil {
		return req, err
	}
	req.Member = int(member)
	req.port, err = queryUint16(values, "port")
	if err != nil || req.port == 0 {
		return req, rest.Invalid("port", "port must be an integer from 1 to %d", math.MaxUint16)
	}
	return req, nil
}
