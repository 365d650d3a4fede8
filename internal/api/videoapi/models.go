package videoapi

import (
	"cmp"
	"errors"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/api/rest"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/video"
)

func (s *API) listModels(w http.ResponseWriter, _ *http.Request) error {
	catalog := s.videos.Catalog()
	out := client.ModelList{Object: "list", Data: []client.Model{}}
	for i := range catalog.Models {
		out.Data = append(out.Data, modelView(catalog, &catalog.Models[i]))
	}
	rest.WriteJSON(w, http.StatusOK, out)
	return nil
}

func (s *API) getModel(w http.ResponseWriter, r *http.Request) error {
	catalog := s.videos.Catalog()
	found, err := catalog.Find(r.PathValue("id"))
	err = cmp.Or(s.checkVersion(r, r.PathValue("id")), err)
	if _, refused := errors.AsType[*gang.RefusedError](err); refused {
		return &rest.Problem{Status: http.StatusNotFound, Code: client.CodeNotFound, Param: "id", Message: err.Error()}
	}
	if err != nil {
		return err
	}
	rest.WriteJSON(w, http.StatusOK, modelView(catalog, found))
	return nil
}

func modelView(c *video.Catalog, m *video.Model) client.Model {
	out := client.Model{
		ID: m.Name, Object: "model", OwnedBy: "gangd", Description: m.Description, Version: m.Name, Aliases: []string{},
		Default: c.Default == m.Name || c.Aliases[c.Default] == m.Name, MaxPromptBytes: m.MaxPromptBytes, TakesImage: m.TakesImage,
		RequiresImage: m.RequiresImage, AspectRatios: m.AspectRatios(), FPS: m.OfferedFPS(), FrameCounts: m.FrameCounts.String(), Strict: m.Strict,
	}
	for _, in := range m.Inputs {
		out.Inputs = append(out.Inputs, client.ModelInput{
			Name: in.Name, Type: client.InputType(in.Type), Description: in.Description, Required: in.Required,
			Default: in.Default, Min: in.Min, Max: in.Max, Choices: in.Choices, AffectsPrice: in.AffectsPrice(),
		})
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

func (s *API) getUsage(w http.ResponseWriter, r *http.Request) error {
	tenant, err := tenantOf(r, r.URL.Query().Get("tenant"))
	if err != nil {
		return videoProblem(err)
	}
	found, err := s.videos.Usage(r.Context(), tenant)
	if err != nil {
		return err
	}
	out := client.Usage{Object: "usage", Tenant: tenant, Account: found.Account, Budget: client.UsageBudget{GPUSeconds: found.Limits.GPUSeconds}, Days: []client.UsageDay{}}
	if spend := found.Limits.Spend; spend > 0 {
		amount := s.amount(spend)
		out.Budget.Cost = &amount
	}
	for _, u := range found.Days {
		out.Days = append(out.Days, client.UsageDay{Day: u.Day, Videos: u.Videos, Others: u.Unsuccessful, GPUSeconds: float64(u.GPUMillis) / 1000, Cost: s.amount(u.Cost)})
	}
	out.UsageDay = client.UsageDay{Day: video.DayOf(time.Now()), Cost: s.amount(0)}
	if len(out.Days) > 0 && out.Days[0].Day == out.Day {
		out.UsageDay = out.Days[0]
	}
	rest.WriteJSON(w, http.StatusOK, out)
	return nil
}
