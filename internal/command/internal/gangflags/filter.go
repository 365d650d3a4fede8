package gangflags

import (
	"errors"
	"flag"
	"slices"
	"strconv"
	"strings"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/cmdline"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/timespan"
)

// Filter declares the filter options of status, cancel, pause, delete and wait, and binds them to f.
func Filter(t *terminal.Terminal, flags *flag.FlagSet, f *client.GangFilter) {
	cmdline.SingleValueVar(flags, &f.State, "state", "Select gangs in these comma-separated `STATES`, or pending, active or finished ones.")
	cmdline.SingleValueVar(flags, &f.Tenant, "tenant", "Select the gangs of `TENANT`.")
	cmdline.SingleValueVar(flags, &f.Tier, "tier", "Select the gangs of `TIER`.")
	cmdline.SingleValueVar(flags, &f.Template, "template", "Select the gangs of `TEMPLATE`.")
	cmdline.SingleValueVar(flags, &f.Model, "model", "Select the gangs of `MODEL`, or of MODEL@VERSION.")
	cmdline.SingleValueVar(flags, &f.Name, "name", "Select gangs with exactly this `NAME`.")
	cmdline.SingleValueVar(flags, &f.Array, "array", "Select the elements of the `ARRAY` with this full ID.")
	cmdline.SingleValueVar(flags, &f.Prefix, "prefix", "Select gangs whose ID starts with `TEXT`.")
	cmdline.SingleValueVar(flags, &f.Code, "code", "Select gangs with this wait `CODE`, such as quota or held.")
	cmdline.SingleValueVar(flags, &f.Submitter, "submitter", "Select the gangs that were submitted with the token of this `NAME`.")
	cmdline.SingleValueVar(flags, &f.User, "user", "Select the gangs of `USER`, such as LOGIN@HOST.")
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
		return Labels{}.Set(text)
	})
	timespan.PastVar(flags, &f.Since, "since", t.Now, "Select gangs accepted since `TIME`: an age such as 2h or 7d, a UTC date, or an RFC 3339 time.")
	timespan.PastVar(flags, &f.Until, "until", t.Now, "Select gangs accepted before `TIME`.")
}

// CheckTargets returns a usage error unless the command line has either IDs, or filters or -all.
func CheckTargets(ids []string, filter client.GangFilter, all bool) error {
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
