package cmdline

import (
	"context"
	"flag"
	"regexp"
	"strings"
	"time"

	"github.com/posener/complete"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/connect"
	"github.com/gangd/gangd/internal/gang"
)

// Completion is derived from the placeholders in each command's help, so a new command
// needs no code here.

const (
	completionTimeout = 5 * time.Second
	maxCompletions    = 200
)

var (
	pathPlaceholder = regexp.MustCompile(`FILE|PATH|DIR|POLICY|IMAGE\.\.\.`)
	literalArgument = regexp.MustCompile(`[ \[]([a-z]+)\b`)
)

// AutocompleteFlags implements cli.CommandAutocomplete.
func (a *Adapter) AutocompleteFlags() complete.Flags {
	flags := make(complete.Flags)
	a.Flags.VisitAll(func(f *flag.Flag) {
		placeholder, _ := flag.UnquoteUsage(f)
		flags["-"+f.Name] = a.predictValue(placeholder)
	})
	return flags
}

func (a *Adapter) predictValue(placeholder string) complete.Predictor {
	switch placeholder {
	case "": // a boolean flag
		return complete.PredictNothing
	case "ID":
		return a.predictRemote(a.completeGangs)
	case "TENANT":
		return a.predictRemote(completeTenants)
	case "TIER":
		return a.predictRemote(completeTiers)
	case "ORDER":
		return complete.PredictSet(client.SortQueue, client.SortActive, client.SortNewest, client.SortOldest)
	case "STATES":
		states := []string{string(client.AnyActive), string(client.AnyPending), string(client.AnyFinished)}
		for _, row := range gang.Transitions() {
			states = append(states, string(row.From))
		}
		return complete.PredictSet(states...)
	}
	if strings.Contains(placeholder, "|") {
		return complete.PredictSet(strings.Split(placeholder, "|")...)
	}
	if pathPlaceholder.MatchString(placeholder) {
		return complete.PredictFiles("*")
	}
	return complete.PredictAnything
}

// AutocompleteArgs implements cli.CommandAutocomplete.
func (a *Adapter) AutocompleteArgs() complete.Predictor {
	var predictors []complete.Predictor
	for _, word := range literalArgument.FindAllStringSubmatch(a.Description.Arguments, -1) {
		predictors = append(predictors, complete.PredictSet(word[1]))
	}
	if pathPlaceholder.MatchString(a.Description.Arguments) {
		predictors = append(predictors, complete.PredictFiles("*"))
	}
	if strings.HasPrefix(strings.TrimLeft(a.Description.Arguments, " ["), "ID") {
		predictors = append(predictors, a.predictRemote(a.completeGangs))
	}
	return complete.PredictOr(predictors...)
}

// predictRemote completes a value by querying the agent that the command line names. It ignores errors.
func (a *Adapter) predictRemote(list func(ctx context.Context, c *client.Client, prefix string) []string) complete.Predictor {
	return complete.PredictFunc(func(args complete.Args) []string {
		address := a.Flags.Lookup("address")
		if address == nil || strings.HasPrefix(args.Last, "-") {
			return nil
		}
		_, _ = parseFlags(a.Flags, args.Completed) // the line is incomplete
		connector := connect.Connector{Address: address.Value.String()}
		ctx, cancel := context.WithTimeout(a.ctx, completionTimeout)
		defer cancel()
		agent, err := connector.Connect(ctx, a.terminal)
		if err != nil {
			return nil
		}
		return list(ctx, agent, args.Last)
	})
}

// completeGangs offers other users' gangs only to read-only commands. This is the rule for prefixes, and it matters
// because the completed ID would select any user's gang.
func (a *Adapter) completeGangs(ctx context.Context, agent *client.Client, prefix string) (ids []string) {
	filter := client.GangFilter{Prefix: prefix, Owner: client.OwnerMe, Limit: maxCompletions, SkipArchive: true}
	list, _ := agent.Gangs(ctx, filter)
	if len(list.Gangs) == 0 && a.Description.ShowsOnly {
		filter.Owner = ""
		list, _ = agent.Gangs(ctx, filter)
	}
	for _, g := range list.Gangs {
		ids = append(ids, g.ID)
	}
	return ids
}

func completeTenants(ctx context.Context, c *client.Client, _ string) (names []string) {
	shares, _ := c.Shares(ctx)
	for _, tenant := range shares.Tenants {
		names = append(names, tenant.Name)
	}
	return names
}

func completeTiers(ctx context.Context, c *client.Client, _ string) (names []string) {
	shares, _ := c.Shares(ctx)
	for _, tier := range shares.Tiers {
		names = append(names, tier.Name)
	}
	return names
}
