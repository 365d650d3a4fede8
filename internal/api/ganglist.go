package api

import (
	"cmp"
	"maps"
	"math"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/api/rest"
	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// listParameters names the parameters that GET /v1/gangs accepts, as keys of the parameters map.
const listParameters = "state tenant tier template model name array prefix code submitter user owner label since_ms until_ms archived group sort cursor most"

func (s *Server) listGangs(w http.ResponseWriter, r *http.Request) error {
	filter, err := parseSelection(r.URL.Query())
	if err != nil {
		return err
	}
	if err := readOwner(r, &filter); err != nil {
		return err
	}
	out, err := s.listPage(r, filter, r.URL.Query().Get("archived") != "false")
	if err != nil {
		return err
	}
	rest.WriteJSON(w, http.StatusOK, out)
	return nil
}

func parseSelection(q url.Values) (ganginfo.Selection, error) {
	filter := ganginfo.Selection{
		Tenant: q.Get("tenant"), Tier: q.Get("tier"), Template: q.Get("template"), Model: q.Get("model"),
		Name: q.Get("name"), Array: gang.ID(q.Get("array")), Prefix: q.Get("prefix"), Code: client.WaitCode(q.Get("code")),
		Submitter: q.Get("submitter"), User: q.Get("user"),
	}
	limit := int64(DefaultListLimit)
	err := cmp.Or(
		checkKnownParameters(q, listParameters), readStates(q, &filter), readLabels(q, &filter), readOrder(q, &filter),
		checkChoice(q, "archived", "true", "false"), checkChoice(q, "group", "arrays"),
		readInteger(q, "limit", 1, MaxListLimit, &limit),
		readInteger(q, "since_ms", 0, math.MaxInt64, &filter.Since),
		readInteger(q, "until_ms", 1, math.MaxInt64, &filter.Until),
	)
	filter.Limit = int(limit)
	filter.GroupArrays = q.Get("group") != ""
	return filter, err
}

// readOwner restricts a selection to the caller's gangs, if the request asks for that.
func readOwner(r *http.Request, filter *ganginfo.Selection) error {
	owner := rest.OwnerOf(r)
	switch r.URL.Query().Get("owner") {
	case client.OwnerMe:
		filter.Owner = &owner
	case client.OwnerToken:
		filter.Owner = &gang.Owner{Token: owner.Token}
		filter.Tenant = cmp.Or(filter.Tenant, rest.InfoOf(r).Caller.Tenant, config.DefaultTenant)
	}
	return checkChoice(r.URL.Query(), "owner", client.OwnerMe, client.OwnerToken)
}

// checkKnownParameters rejects query parameters other than the given keys of the parameters map. A misspelled filter
// would otherwise be ignored, and the list would match everything.
func checkKnownParameters(q url.Values, keys string) error {
	known := convertAll(strings.Fields(keys), func(key string) string { return parameters[key]["name"].(string) })
	for _, name := range slices.Sorted(maps.Keys(q)) {
		if !slices.Contains(known, name) {
			return rest.Invalid(name, "unknown filter %q: use %s", name, strings.Join(known, ", "))
		}
	}
	return nil
}

// listValues returns the values of a parameter that is repeated or separated by commas.
func listValues(q url.Values, name string) []string {
	return strings.FieldsFunc(strings.Join(q[name], ","), func(r rune) bool { return r == ',' || r == ' ' })
}

func checkChoice(q url.Values, name string, choices ...string) error {
	if value := q.Get(name); value != "" && !slices.Contains(choices, value) {
		return rest.Invalid(name, "invalid %s %.40q: must be %s", name, value, strings.Join(choices, " or "))
	}
	return nil
}

func readInteger(q url.Values, name string, minimum, maximum int64, into *int64) (err error) {
	text := q.Get(name)
	if text == "" {
		return nil
	}
	*into, err = strconv.ParseInt(text, 10, 64)
	if err != nil || *into < minimum || *into > maximum {
		return rest.Invalid(name, "invalid %s %q: must be an integer between %d and %d", name, text, minimum, maximum)
	}
	return nil
}

// stateFilters maps each value of the state parameter to the states that it matches.
var stateFilters = func() map[string][]gang.State {
	filters := map[string][]gang.State{string(client.AnyPending): {gang.Queued, gang.Reserved}}
	for _, row := range gang.Transitions() {
		class := string(client.AnyActive)
		if row.From.Terminal() {
			class = string(client.AnyFinished)
		}
		filters[class] = append(filters[class], row.From)
		filters[string(row.From)] = []gang.State{row.From}
	}
	return filters
}()

// stateFilterNames lists the states in lifecycle order, and then their groups.
func stateFilterNames() []string {
	var names []string
	for _, row := range gang.Transitions() {
		names = append(names, string(row.From))
	}
	return append(names, string(client.AnyPending), string(client.AnyActive), string(client.AnyFinished))
}

func readStates(q url.Values, filter *ganginfo.Selection) error {
	for _, name := range listValues(q, "state") {
		if stateFilters[name] == nil {
			return rest.Invalid("state", "invalid state %q: must be one of %s", name, strings.Join(stateFilterNames(), ", "))
		}
		filter.States = append(filter.States, stateFilters[name]...)
	}
	slices.Sort(filter.States)
	filter.States = slices.Compact(filter.States)
	return nil
}

func readLabels(q url.Values, filter *ganginfo.Selection) error {
	for _, text := range q["label"] {
		key, value, ok := strings.Cut(text, "=")
		if earlier, repeated := filter.Labels[key]; !ok || repeated && earlier != value {
			return rest.Invalid("label", "invalid label %.80q: use KEY=VALUE, once for each key", text)
		}
		if filter.Labels == nil {
			filter.Labels = make(map[string]string)
		}
		filter.Labels[key] = value
	}
	if err := gang.CheckLabels(filter.Labels); err != nil {
		return rest.Invalid("label", "%v", err)
	}
	return nil
}

func readOrder(q url.Values, filter *ganginfo.Selection) error {
	filter.Order = cmp.Or(ganginfo.ListOrder(q.Get("sort")), ganginfo.ActiveFirst)
	if !slices.Contains(ganginfo.ListOrders(), filter.Order) {
		return rest.Invalid("sort", "invalid sort %q: must be active, queue, newest or oldest", filter.Order)
	}
	if q.Get("cursor") == "" {
		return nil
	}
	order, after, err := ganginfo.ParseCursor(q.Get("cursor"))
	if err != nil {
		return rest.Invalid("cursor", "%v", err)
	}
	if q.Get("sort") != "" && order != filter.Order {
		return rest.Invalid("cursor", "the cursor belongs to a list with sort %q", order)
	}
	filter.Order = order
	filter.After = &after
	return nil
}
