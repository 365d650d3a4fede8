package command

import (
	"context"
	"fmt"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
)

// importLogInterval spaces the lines of progress that do not go to a terminal.
const importLogInterval = 10 * time.Second

// awaitImports runs a request with a client that waits for images, and shows their progress.
// It calls importing, unless that is nil, after each response that an image is not ready.
func awaitImports[T any](t *terminal, c *client.Client, importing func(), request func(*client.Client) (T, error)) (T, error) {
	var shown time.Time
	response, err := request(c.AwaitingImports(func(p client.ImageImport) {
		if importing != nil {
			importing()
		}
		text := "Importing the image"
		if p.Image != "" {
			text = clean("Importing " + importText(p) + ": " + p.Image)
		}
		switch {
		case t.live:
			t.eraseLine()
			fmt.Fprint(t.out, t.fit(text))
		case time.Since(shown) < importLogInterval:
			return
		default:
			fmt.Fprintln(t.err, text)
		}
		shown = time.Now()
	}))
	if t.live && !shown.IsZero() {
		t.eraseLine()
	}
	return response, err
}

// awaitImages is awaitImports for a submission.
func (t *terminal) awaitImages(c *client.Client, submit func(*client.Client) (client.Gangs, error)) (client.Gangs, error) {
	accepted, err := awaitImports(t, c, nil, submit)
	t.warnOfImages(accepted)
	return accepted, err
}

// warnOfImages prints each warning about an image once.
func (t *terminal) warnOfImages(accepted client.Gangs) {
	printed := map[string]bool{"": true}
	for _, g := range accepted.Gangs {
		if g.Spec != nil && !printed[g.Spec.ImageWarning] {
			printed[g.Spec.ImageWarning] = true
			fmt.Fprintln(t.err, "Warning:", clean(g.Spec.ImageWarning))
		}
	}
}

// plainDownload repeats the reason of a gang whose nodes are fetching its files, where there is no live line.
func (f *follower) plainDownload(g *followed) {
	if !f.t.live && g.State == client.Queued && string(g.Code) == string(gang.CodeWeights) && g.Reason != "" && f.t.now().Sub(g.lastLine) >= importLogInterval {
		f.say(g, g.Reason)
	}
}

func importText(p client.ImageImport) string {
	text := bytesText(p.Bytes) + " of " + bytesText(p.TotalBytes)
	if p.Queued {
		text += " (queued)"
	}
	return text
}

// listImports shows the imports that submissions wait for. Their gangs do not exist yet.
func (t *terminal) listImports(ctx context.Context, c *client.Client) {
	if r, err := c.Registry(ctx); err == nil {
		t.showImports(r.Imports)
	}
}

func (t *terminal) showImports(imports []client.ImageImport) {
	rows := [][]string{{"Progress", "Image", "Name"}}
	for _, p := range imports {
		rows = append(rows, []string{importText(p), p.Image, p.Name})
	}
	if len(imports) > 0 {
		t.section("Image imports", table(rows))
	}
}
