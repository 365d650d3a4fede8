package api

import (
	"net/http"

	"github.com/gangd/gangd/internal/api/rest"
)

func (s *Server) listPools(w http.ResponseWriter, r *http.Request) error {
	pools, err := s.scheduler.Pools(r.Context())
	if err != nil {
		return err
	}
	pools.Pools = nonNil(pools.Pools)
	rest.WriteJSON(w, http.StatusOK, pools)
	return nil
}
