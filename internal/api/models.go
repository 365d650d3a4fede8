package api

import (
	"maps"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/video"
)

// Model is a model, or an alias of one, in the shape of OpenAI's API and with what can be asked of it.
type Model struct {
	ID      string `json:"id"`
	Object  string `json:"object"`
	Created int64  `json:"created"`
	OwnedBy string `json:"owned_by"`

	Description    string   `json:"description,omitempty"`
	Version        string   `json:"version"`
	Aliases        []string `json:"aliases"`
	Default        bool     `json:"default,omitempty"`
	Sizes          []string `json:"sizes" jsonschema:"Supported sizes. The first entry of sizes, seconds and tiers is the default"`
	Seconds        []string `json:"seconds"`
	Tiers          []string `json:"tiers"`
	MaxPromptBytes int      `json:"max_prompt_bytes"`
	TakesImage     bool     `json:"takes_image"`
}

// ModelList is the answer of /v1/models.
type ModelList struct {
	Object string  `json:"object"`
	Data   []Model `json:"data"`
}

func (s *Server) models(w http.ResponseWriter, _ *http.Request) error {
	catalog := s.videos.Catalog()
	out := ModelList{"list", []Model{}}
	for i := range catalog.Models {
		out.Data = append(out.Data, showModel(catalog, &catalog.Models[i]))
	}
	writeJSON(w, http.StatusOK, out)
	return nil
}

func (s *Server) model(w http.ResponseWriter, r *http.Request) error {
	catalog := s.videos.Catalog()
	found, err := catalog.Find(r.PathValue("id"))
	if err != nil {
		return &problem{status: http.StatusNotFound, code: client.CodeNotFound, param: "id", message: err.Error()}
	}
	writeJSON(w, http.StatusOK, showModel(catalog, found))
	return nil
}

func showModel(c *video.Catalog, m *video.Model) Model {
	out := Model{
		ID: m.Name, Object: "model", OwnedBy: "gangd", Description: m.Description, Version: m.Name, Aliases: []string{},
		Default: c.Default == m.Name || c.Aliases[c.Default] == m.Name, MaxPromptBytes: m.MaxPromptBytes, TakesImage: m.TakesImage,
	}
	for _, alias := range slices.Sorted(maps.Keys(c.Aliases)) {
		if c.Aliases[alias] == m.Name {
			out.Aliases = append(out.Aliases, alias)
		}
	}
	for _, size := range m.Sizes {
		out.Sizes = append(out.Sizes, size.String())
	}
	for _, seconds := range m.Seconds {
		out.Seconds = append(out.Seconds, strconv.Itoa(seconds))
	}
	for _, t := range m.Tiers {
		out.Tiers = append(out.Tiers, t.Name)
	}
	return out
}

// Usage is what a tenant used: the present day, by UTC, and those before it.
type Usage struct {
	Object string `json:"object"`
	Tenant string `json:"tenant"`
	UsageDay
	// Budget is what it may use a day; what has no limit is left out.
	Budget UsageBudget `json:"budget"`
	Days   []UsageDay  `json:"days"`
}

// UsageDay is what was used on one day.
type UsageDay struct {
	Day        string  `json:"day" jsonschema:"UTC date, such as 2026-12-19"`
	Videos     int     `json:"videos" jsonschema:"Number of successful videos"`
	Others     int     `json:"not_succeeded"`
	GPUSeconds float64 `json:"gpu_seconds"`
	Cost       Amount  `json:"cost"`
}

// UsageBudget bounds a day's use.
type UsageBudget struct {
	GPUSeconds int64   `json:"gpu_seconds,omitempty"`
	Cost       *Amount `json:"cost,omitempty"`
}

func (s *Server) usage(w http.ResponseWriter, r *http.Request) error {
	tenant, err := tenantOf(r, r.URL.Query().Get("tenant"))
	if err != nil {
		return videoProblem(err)
	}
	found, err := s.videos.Usage(r.Context(), tenant)
	if err != nil {
		return err
	}
	out := Usage{Object: "usage", Tenant: tenant, Budget: UsageBudget{GPUSeconds: found.Limits.GPUSeconds}, Days: []UsageDay{}}
	if spend := found.Limits.Spend; spend > 0 {
		amount := s.amount(spend)
		out.Budget.Cost = &amount
	}
	for _, u := range found.Days {
		out.Days = append(out.Days, UsageDay{u.Day, u.Videos, u.Others, float64(u.GPUMillis) / 1000, s.amount(u.Cost)})
	}
	out.UsageDay = UsageDay{Day: video.DayOf(time.Now()), Cost: s.amount(0)}
	if len(out.Days) > 0 && out.Days[0].Day == out.Day {
		out.UsageDay = out.Days[0]
	}
	writeJSON(w, http.StatusOK, out)
	return nil
}
