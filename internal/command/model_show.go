package command

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
)

const maxDownloadsShown = 20

// report shows progress: in place on a terminal, otherwise as lines on stderr. An empty text clears it.
func (c *modelCall) report(text string) {
	switch {
	case text == c.lastReport || c.asJSON:
	case c.t.live:
		c.t.eraseLine()
		fmt.Fprint(c.t.out, c.t.fit(clean(text)))
	case text != "":
		fmt.Fprintln(c.t.err, clean(text))
	}
	c.lastReport = text
}

func (c *modelCall) show(response any) int {
	if c.asJSON {
		return c.t.printJSON(response)
	}
	switch r := response.(type) {
	case client.ModelVersion:
		fmt.Fprintf(c.t.out, "%s@%s\n", c.name, shortDigest(r.Digest))
	case client.Registry:
		c.showRegistry(r)
		c.t.showImports(r.Imports)
	case client.RegistryModel:
		c.showModel(r)
	}
	return exitOK
}

func (c *modelCall) showRegistry(r client.Registry) {
	if len(r.Models) == 0 {
		fmt.Fprintln(c.t.out, "No models")
		return
	}
	rows := [][]string{{"Name", "Version", "Role", "Size", "Files", "Pushed", "Source"}}
	for _, m := range r.Models {
		for _, v := range slices.Backward(m.Versions) {
			rows = append(rows, []string{m.Name, shortDigest(v.Digest), versionRole(m, v), bytesText(v.Bytes), strconv.Itoa(v.Files),
				duration(c.t.now().Sub(millis(v.Pushed))) + " ago", v.Source})
		}
	}
	fmt.Fprintln(c.t.out, c.t.fit(table(rows)))
}

func (c *modelCall) showModel(m client.RegistryModel) {
	fmt.Fprintln(c.t.out, keyValues([][2]string{{"Name", m.Name}, {"Current", shortDigest(m.Current)}, {"Rollout", rolloutText(m.Rollout)}}))
	versions := [][]string{{"Version", "Role", "Size", "Nodes", "Downloading", "Failed", "Lanes", "Gangs", "Videos", "Parked"}}
	downloads := [][]string{{"Node", "Version", "State", "Done", "Source", "Reason"}}
	for _, v := range slices.Backward(m.Versions) {
		u := v.Usage
		active, failed := copiesIn(u.Nodes, "downloading"), copiesIn(u.Nodes, "failed")
		row := []string{shortDigest(v.Digest), versionRole(m, v), bytesText(v.Bytes)}
		for _, n := range []int{len(copiesIn(u.Nodes, "ready")), len(active), len(failed), u.Lanes, u.Gangs, u.Videos} {
			row = append(row, strconv.Itoa(n))
		}
		parked := "" // an empty column is omitted
		if u.Parked > 0 {
			parked = counted(u.Parked, "lane")
		}
		versions = append(versions, append(row, parked))
		for _, n := range slices.Concat(failed, active) {
			downloads = append(downloads, []string{n.Name, shortDigest(v.Digest), n.State, bytesText(n.Bytes), n.Source, n.Reason})
		}
	}
	c.t.section("Versions", table(versions))
	if total := len(downloads) - 1; total > maxDownloadsShown {
		c.t.section(fmt.Sprintf("Downloads (%d of %d; -json lists all)", maxDownloadsShown, total), table(downloads[:1+maxDownloadsShown]))
	} else if total > 0 {
		c.t.section("Downloads", table(downloads))
	}
}

func shortDigest(digest string) string { return fmt.Sprintf("%.12s", digest) }

func pinsText(pins []client.Pin) string {
	names := make([]string, len(pins))
	for i, p := range pins {
		names[i] = p.Name + "@" + shortDigest(p.Digest)
	}
	return strings.Join(names, ", ")
}

func versionRole(m client.RegistryModel, v client.ModelVersion) string {
	switch {
	case strings.HasPrefix(m.Name, gang.TenantImagePrefix): // each gang selects its own
		return ""
	case v.Digest == m.Current:
		return "current"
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
	text := fmt.Sprintf("%s at %d%%, %s", shortDigest(r.Version), r.Percent, r.Phase)
	if r.Waiting != "" {
		text += ": " + r.Waiting
	}
	return text
}

func copiesIn(all []client.VersionCopy, state string) []client.VersionCopy {
	return slices.DeleteFunc(slices.Clone(all), func(n client.VersionCopy) bool { return n.State != state })
}
