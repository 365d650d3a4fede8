package api

import (
	"fmt"
	"net/http"
	"strconv"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/api/rest"
	"github.com/gangd/gangd/internal/gang"
)

// memberOutput sends the output directory of the member that the query names.
func (s *Server) memberOutput(w http.ResponseWriter, r *http.Request) error {
	member, err := strconv.Atoi(r.URL.Query().Get("member"))
	if err != nil || member < 0 {
		return &rest.Problem{Status: http.StatusBadRequest, Code: client.CodeInvalidParameter, Param: "member", Message: "member must be a non-negative integer"}
	}
	return s.object(w, r, fmt.Sprintf("output of member %d", member), func(g gang.Status) *gang.Artifact {
		for _, o := range g.Outputs {
			if o.Member == member {
				return o.Artifact(g.ID)
			}
		}
		return nil
	})
}

func outputView(o gang.Output) client.Output { return client.Output(o) }
