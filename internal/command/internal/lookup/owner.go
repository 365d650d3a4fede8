package lookup

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/display"
	"github.com/gangd/gangd/internal/command/internal/view"
)

// originText describes who submitted a gang, and to which tenant.
func originText(g client.Gang) string {
	who := view.SubmitterText(g)
	if who == "" {
		who = "an unknown user"
	}
	return fmt.Sprintf("submitted by %s to tenant %s", who, g.Tenant)
}

// foreignNote returns the note that a read-only command prints when it has selected another user's gang.
func foreignNote(id string, g client.Gang) string {
	return display.Clean(fmt.Sprintf("%s was %s", id, originText(g)))
}

// newerRunNote names a newer gang that the caller may have submitted from another host, or without a user.
// Otherwise the caller could mistake an old result for that gang's. It is empty if there is none.
func newerRunNote(ctx context.Context, c *client.Client, own client.Gang, name string) (string, error) {
	filter := client.GangFilter{Tenant: own.Tenant, Submitter: own.Submitter, Since: display.UnixMilli(own.Accepted), Limit: MaxCandidates}
	newer, err := ListNamed(ctx, c, name, filter)
	if err != nil {
		return "", err
	}
	for _, g := range newer.Gangs {
		mayBeOwn := g.User == "" || loginOf(g.User) == loginOf(own.User)
		if g.Seq > own.Seq && g.User != own.User && mayBeOwn {
			return display.Clean(fmt.Sprintf("Using your gang %s. The newer %s was %s; give its ID to use it.", view.GroupID(own), view.GroupID(g), originText(g))), nil
		}
	}
	return "", nil
}

func loginOf(user string) string {
	login, _, _ := strings.Cut(user, "@")
	return login
}

// ForeignError returns the error for a name or prefix that matches only other users' gangs, which are in list.
func ForeignError(c *client.Client, arg string, list client.Gangs) error {
	gangs := view.FirstOfGroups(list.Gangs)
	shown := gangs[:min(len(gangs), MaxCandidates)]
	lines := []string{fmt.Sprintf("%q matches no gang that you (%s) submitted with this token. It matches:", arg, c.User())}
	for _, g := range shown {
		lines = append(lines, fmt.Sprintf("  %s  %s  %s", view.GroupID(g), g.State, display.Clean(originText(g))))
	}
	if len(gangs) > len(shown) || list.Next != "" {
		lines = append(lines, "  and possibly more")
	}
	lines = append(lines, fmt.Sprintf(`  To use one of these, give its full ID, such as %s. See "gangd help ids".`, view.GroupID(shown[0])))
	return notFoundError(strings.Join(lines, "\n"))
}

// isOnlyUnclaimed reports whether all, which lists every gang with the given name, holds a single gang or array that
// has no recorded user and that the caller's token submitted. If the caller ever submitted that name, it must then be
// this gang.
func isOnlyUnclaimed(ctx context.Context, c *client.Client, name string, all client.Gangs) (bool, error) {
	if len(all.Gangs) != 1 || all.Gangs[0].User != "" || SearchError(all) != nil {
		return false, nil
	}
	unclaimed, err := ListNamed(ctx, c, name, client.GangFilter{Owner: client.OwnerToken, Limit: 1})
	if err != nil {
		return false, err
	}
	isSame := func(g client.Gang) bool { return view.GroupID(g) == view.GroupID(all.Gangs[0]) }
	return slices.ContainsFunc(unclaimed.Gangs, isSame), nil
}
