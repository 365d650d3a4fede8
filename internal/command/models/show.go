package models

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/display"
	"github.com/gangd/gangd/internal/command/internal/exit"
	"github.com/gangd/gangd/internal/command/internal/imageimport"
	"github.com/gangd/gangd/internal/command/internal/view"
	"github.com/gangd/gangd/internal/gang"
)

const maxDownloadsShown = 20

// report shows progress. On a terminal it redraws one line, and an empty text clears that line. Otherwise it prints
// each new text to standard error.
func (c *modelCall) report(text string) {
	switch {
	case text == c.lastReport || c.asJSON:
	case c.t.Live:
		c.t.EraseLine()
		fmt.Fprint(c.t.Out, c.t.Fit(display.Clean(text)))
	case text != "":
		fmt.Fprintln(c.t.Err, display.Clean(text))
	}
	c.lastReport = text
}

func (c *modelCall) show(response any) int {
	if c.asJSON {
		return c.t.PrintJSON(response)
	}
	switch r := response.(type) {
	case client.ModelVersion:
		fmt.Fprintf(c.t.Out, "%s@%s\n", c.name, view.ShortDigest(r.Digest))
	case client.Registry:
		c.showRegistry(r)
		imageimport.Show(c.t, r.Imports)
		for _, m := range r.Models {
			c.showHalt(m)
		}
	case client.RegistryModel:
		c.showModel(r)
		c.showSources(r)
		c.showHalt(r)
	}
	return exit.OK
}

func (c *modelCall) showRegistry(r client.Registry) {
	if len(r.Models) == 0 {
		fmt.Fprintln(c.t.Out, "No models")
		return
	}
	rows := [][]string{{"Name", "Version", "Role", "Size", "Files", "Pushed", "Source"}}
	for _, m := range r.Models {
		for _, v := range slices.Backward(m.Versions) {
			rows = append(rows, []string{m.Name, view.ShortDigest(v.Digest), versionRole(m, v), display.Bytes(v.Bytes), strconv.Itoa(v.Files),
				display.Duration(c.t.Now().Sub(display.UnixMilli(v.Pushed))) + " ago", versionSource(v)})
		}
	}
	fmt.Fprintln(c.t.Out, c.t.Fit(display.Table(rows)))
}

func (c *modelCall) showModel(m client.RegistryModel) {
	fmt.Fprintln(c.t.Out, display.KeyValues([][2]string{{"Name", m.Name}, {"Current", view.ShortDigest(m.Current)}, {"Rollout", rolloutText(m.Rollout)}}))
	c.showResults(m)
	versions := [][]string{{"Version", "Role", "Size", "Nodes", "Downloading", "Download errors", "Lanes", "Gangs", "Videos", "Parked"}}
	downloads := [][]string{{"Node", "Version", "State", "Done", "Source", "Reason"}}
	for _, v := range slices.Backward(m.Versions) {
		u := v.Usage
		active := copiesIn(u.Nodes, "downloading")
		failed := copiesIn(u.Nodes, "failed")
		row := []string{view.ShortDigest(v.Digest), versionRole(m, v), display.Bytes(v.Bytes)}
		for _, n := range []int{len(copiesIn(u.Nodes, "ready")), len(active), len(failed), u.Lanes, u.Gangs, u.Videos} {
			row = append(row, strconv.Itoa(n))
		}
		parked := "" // an empty column is omitted
		if u.Parked > 0 {
			parked = display.Count(u.Parked, "lane")
		}
		versions = append(versions, append(row, parked))
		for _, n := range slices.Concat(failed, active) {
			downloads = append(downloads, []string{n.Name, view.ShortDigest(v.Digest), n.State, display.Bytes(n.Bytes), n.Source, n.Reason})
		}
	}
	c.t.Section("Versions", display.Table(versions))
	if total := len(downloads) - 1; total > maxDownloadsShown {
		c.t.Section(fmt.Sprintf("Downloads (%d of %d; -json lists all)", maxDownloadsShown, total), display.Table(downloads[:1+maxDownloadsShown]))
	} else if total > 0 {
		c.t.Section("Downloads", display.Table(downloads))
	}
}

func versionRole(m client.RegistryModel, v client.ModelVersion) string {
	switch {
	case strings.HasPrefix(m.Name, gang.TenantImagePrefix): // each gang selects its own version of a tenant's image
		return ""
	case v.Digest == m.Current:
		return "current"
	case m.Rollout != nil && v.Digest == m.Rollout.Version && m.Rollout.Phase == client.RolloutHalted:
		return "halted"
	case m.Rollout != nil && v.Digest == m.Rollout.Version:
		return "candidate"
	case v.Digest == m.Previous:
		return "previous"
	}
	return ""
}

func rolloutText(r *client.Rollout) string {
	if r == nil {
		return "none"
	}
	if r.Phase == client.RolloutHalted {
		return view.ShortDigest(r.Version) + ", halted"
	}
	text := fmt.Sprintf("%s at %d%%, %s", view.ShortDigest(r.Version), r.Percent, r.Phase)
	if r.Waiting != "" {
		text += ": " + r.Waiting
	}
	return text
}

// copiesIn returns the copies of a version that are in the given state.
func copiesIn(all []client.VersionCopy, state string) []client.VersionCopy {
	return slices.DeleteFunc(slices.Clone(all), func(n client.VersionCopy) bool { return n.State != state })
}
