// Package imageimport shows the progress of the container image imports that a request waits for.
package imageimport

import (
	"context"
	"fmt"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/display"
	"github.com/gangd/gangd/internal/command/internal/terminal"
)

// LogInterval is the time between two progress lines in a file or pipe.
const LogInterval = 10 * time.Second

// Await runs a request with a client that waits for image imports, and shows their progress. Unless importing is nil,
// it is called after each response that says that an image is not ready.
func Await[T any](t *terminal.Terminal, c *client.Client, importing func(), request func(*client.Client) (T, error)) (T, error) {
	var shown time.Time
	response, err := request(c.AwaitingImports(func(p client.ImageImport) {
		if importing != nil {
			importing()
		}
		text := "Importing the image"
		if p.Image != "" {
			text = display.Clean("Importing " + importText(p) + ": " + p.Image)
		}
		switch {
		case t.Live:
			t.EraseLine()
			fmt.Fprint(t.Out, t.Fit(text))
		case time.Since(shown) < LogInterval:
			return
		default:
			fmt.Fprintln(t.Err, text)
		}
		shown = time.Now()
	}))
	if t.Live && !shown.IsZero() {
		t.EraseLine()
	}
	return response, err
}

// Submit is like Await, but specifically for a submission. It also prints the warnings about the gangs' images.
func Submit(t *terminal.Terminal, c *client.Client, submit func(*client.Client) (client.Gangs, error)) (client.Gangs, error) {
	accepted, err := Await(t, c, nil, submit)
	PrintWarnings(t, accepted)
	return accepted, err
}

// PrintWarnings prints each distinct warning about the gangs' images.
func PrintWarnings(t *terminal.Terminal, accepted client.Gangs) {
	printed := map[string]bool{"": true}
	for _, g := range accepted.Gangs {
		if g.Spec != nil && !printed[g.Spec.ImageWarning] {
			printed[g.Spec.ImageWarning] = true
			fmt.Fprintln(t.Err, "Warning:", display.Clean(g.Spec.ImageWarning))
		}
	}
}

func importText(p client.ImageImport) string {
	text := display.Bytes(p.Bytes) + " of " + display.Bytes(p.TotalBytes)
	if p.Queued {
		text += " (queued)"
	}
	return text
}

// List fetches and prints the imports that submissions are waiting for. Their gangs do not exist yet. It ignores
// errors.
func List(ctx context.Context, t *terminal.Terminal, c *client.Client) {
	if r, err := c.Registry(ctx); err == nil {
		Show(t, r.Imports)
	}
}

// Show prints a table of imports, if there are any.
func Show(t *terminal.Terminal, imports []client.ImageImport) {
	rows := [][]string{{"Progress", "Image", "Name"}}
	for _, p := range imports {
		rows = append(rows, []string{importText(p), p.Image, p.Name})
	}
	if len(imports) > 0 {
		t.Section("Image imports", display.Table(rows))
	}
}
