package command

import (
	"context"
	"errors"
	"flag"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/timespan"
)

// filterFlag rejects an empty or repeated value. Otherwise an unset shell variable would
// select every gang.
func filterFlag[S ~string](flags *flag.FlagSet, into *S, name, usage string) {
	flags.Func(name, usage, func(value string) error {
		switch {
		case strings.Trim(value, ", ") == "":
			return errors.New("must not be empty")
		case *into != "":
			return errors.New("may be given only once")
		}
		*into = S(value)
		return nil
	})
}

// filterFlags declares the filters of status, cancel, delete and wait.
func (t *terminal) filterFlags(flags *flag.FlagSet, f *client.GangFilter) {
	filterFlag(flags, &f.State, "state", "Select gangs in these comma-separated `STATES`, or pending, active or finished ones.")
	filterFlag(flags, &f.Tenant, "tenant", "Select the gangs of `TENANT`.")
	filterFlag(flags, &f.Tier, "tier", "Select the gangs of `TIER`.")
	filterFlag(flags, &f.Template, "template", "Select the gangs of `TEMPLATE`.")
	filterFlag(flags, &f.Model, "model", "Select the gangs of `MODEL`, or of MODEL@VERSION.")
	filterFlag(flags, &f.Name, "name", "Select gangs with exactly this `NAME`.")
	filterFlag(flags, &f.Array, "array", "Select the elements of the `ARRAY` with this full ID.")
	filterFlag(flags, &f.Prefix, "prefix", "Select gangs whose ID starts with `TEXT`.")
	filterFlag(flags, &f.Code, "code", "Select gangs with this wait `CODE`, such as quota or held.")
	filterFlag(flags, &f.Submitter, "submitter", "Select the gangs that were submitted with the token of this `NAME`.")
	filterFlag(flags, &f.User, "user", "Select the gangs of `USER`, such as LOGIN@HOST.")
	flags.BoolFunc("mine", "Select your own gangs. Other filters select among everyone's.", func(text string) error {
		mine, err := strconv.ParseBool(text)
		f.Owner = ""
		if mine {
			f.Owner = client.OwnerMe
		}
		return err
	})
	flags.Func("label", "Select gangs with the label `KEY=VALUE`. May be repeated.", func(text string) error {
		key, value, _ := strings.Cut(text, "=")
		f.Labels = f.Labels.And(key, value)
		return labelFlag{}.Set(text)
	})
	flags.Func("since", "Select gangs accepted since `TIME`: an age such as 2h or 7d, a UTC date, or an RFC 3339 time.", t.pastTime(&f.Since))
	flags.Func("until", "Select gangs accepted before `TIME`.", t.pastTime(&f.Until))
}

func (t *terminal) pastTime(into *time.Time) func(string) error {
	return func(value string) error {
		if age, err := timespan.Parse(value); err == nil && age >= 0 {
			*into = t.now().Add(-age)
			return nil
		}
		for _, layout := range []string{time.DateOnly, time.RFC3339} {
			if at, err := time.Parse(layout, value); err == nil && at.Unix() > 0 {
				*into = at
				return nil
			}
		}
		return errors.New("expected an age such as 2h or 7d, a date such as 2026-03-14, or a time such as 2026-03-14T09:00:00Z")
	}
}

// checkTargets requires either IDs, or filters or -all.
func checkTargets(ids []string, filter client.GangFilter, all bool) error {
	switch filtered := all || filter != (client.GangFilter{}); {
	case len(ids) == 0 && !filtered:
		return errors.New("specify IDs, filters or -all")
	case len(ids) > 0 && filtered:
		return errors.New("IDs cannot be combined with filters or -all")
	case slices.Contains(ids, ""):
		return errors.New("an ID must not be empty")
	}
	return nil
}

// collectGangs returns the gangs of all pages. It warns if the archive was not fully listed.
func (t *terminal) collectGangs(ctx context.Context, c *client.Client, filter client.GangFilter) ([]client.Gang, error) {
	gangs := []client.Gang{}
	for g, err := range c.AllGangs(ctx, filter) {
		if why, ok := errors.AsType[client.Incomplete](err); ok {
			t.warnIncomplete(why)
			break
		} else if err != nil {
			return nil, err
		}
		gangs = append(gangs, g)
	}
	return gangs, nil
}

// selection is what a command's arguments or filters select. Videos are selected only by ID.
type selection struct {
	client.Gangs
	Videos []client.Video `json:"videos,omitempty"`
}

// selectTargets returns what the arguments name or, without any, the gangs that match the filter.
func (t *terminal) selectTargets(ctx context.Context, c *client.Client, args []string, filter client.GangFilter, purpose intent) (selection, error) {
	if len(args) == 0 {
		filter.Sort = client.SortNewest // later submissions cannot extend the list
		gangs, err := t.collectGangs(ctx, c, filter)
		slices.Reverse(gangs)
		return selection{Gangs: client.Gangs{Gangs: gangs, Total: len(gangs)}}, err
	}
	gangs := []client.Gang{}
	var videos []client.Video
	seen := make(map[string]bool)
	for _, arg := range args {
		found, err := t.lookup(ctx, c, arg, purpose)
		if err != nil {
			return selection{}, err
		}
		if v := found.video; v != nil {
			if !seen[v.ID] {
				videos, seen[v.ID] = append(videos, *v), true
			}
			continue
		}
		named, err := gangsOf(ctx, c, found)
		if err != nil {
			return selection{}, err
		}
		for _, g := range named {
			if !seen[g.ID] {
				gangs, seen[g.ID] = append(gangs, g), true
			}
		}
	}
	return selection{client.Gangs{Gangs: gangs, Total: len(gangs)}, videos}, nil
}
