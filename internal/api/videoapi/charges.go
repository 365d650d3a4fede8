package videoapi

import (
	"net/http"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/api/rest"
	"github.com/gangd/gangd/internal/auth"
	"github.com/gangd/gangd/internal/video"
)

func (s *API) getVideoCharges(w http.ResponseWriter, r *http.Request) error {
	from, _, err := rest.DateRange(r.URL.Query(), "from")
	if err != nil {
		return err
	}
	byTenant, err := s.videos.UsageSince(r.Context(), video.DayOf(from))
	if err != nil {
		return err
	}
	caller := rest.InfoOf(r).Caller
	out := client.VideoCharges{Tenants: []client.TenantVideoCharges{}}
	var total video.Usage
	for _, u := range byTenant {
		if caller.Role != auth.Tenant || caller.Tenant == u.Tenant {
			out.Tenants = append(out.Tenants, s.chargesView(u))
			total.Add(u)
		}
	}
	out.Total = s.chargesView(total)
	rest.WriteJSON(w, http.StatusOK, out)
	return nil
}

func (s *API) chargesView(u video.Usage) client.TenantVideoCharges {
	return client.TenantVideoCharges{Tenant: u.Tenant, Videos: u.Videos, Others: u.Unsuccessful, Cost: s.amount(u.Cost)}
}
