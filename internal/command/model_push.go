package command

import (
	"context"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/credential"
	"github.com/gangd/gangd/internal/fleet/catalog"
)

func modelPush(flags *flag.FlagSet) modelAction {
	var opts client.PushOptions
	flags.StringVar(&opts.Revision, "revision", "", "The branch, tag or commit `NAME` in a Hugging Face cache. Default: main.")
	flags.BoolVar(&opts.Repair, "repair", false, "Upload everything, replacing data that is corrupt in the blob store.")
	var include paths
	flags.Var(&include, "include", "Upload this `FILE` of DIR even if it is a credential. May be repeated.")
	return func(ctx context.Context, c *modelCall) (any, error) {
		if err := catalog.CheckName(c.args[0]); err != nil {
			return nil, usageError(err.Error())
		}
		if _, err := os.Stat(c.args[1]); err != nil {
			return nil, usageError(err.Error())
		}
		interval := 10 * time.Second
		if c.live {
			interval = 100 * time.Millisecond
		}
		var last client.PushProgress
		started := c.now()
		drawn := started
		opts.Progress = func(p client.PushProgress) {
			if last = p; c.now().Sub(drawn) >= interval {
				drawn = c.now()
				c.report(pushBar(p, drawn.Sub(started)))
			}
		}
		opts.Check = func(dir string, names []string) error {
			return refuseModelCredentials(c.credentialFinder(ctx), dir, names, include)
		}
		v, err := c.client.PushModel(ctx, c.name, c.args[1], opts)
		if err != nil || c.asJSON {
			return v, err
		}
		c.report("")
		fmt.Fprintf(c.err, "Uploaded %s of %s\n", bytesText(last.Uploaded), bytesText(last.Total))
		if m, err := c.client.RegistryModel(ctx, c.name); err == nil && m.Current != v.Digest {
			fmt.Fprintln(c.err, `This is not the current version: deploy it with "gangd model rollout" or "gangd model promote".`)
		}
		return v, nil
	}
}

func refuseModelCredentials(finder *credential.Finder, dir string, names, include []string) error {
	for _, included := range include {
		if !slices.Contains(names, filepath.Clean(included)) {
			return fmt.Errorf("cannot include %q: the model has no such file; give its path relative to %s", included, dir)
		}
	}
	findings, err := finder.Search(dir, names)
	if err != nil {
		return err
	}
	findings = slices.DeleteFunc(findings, func(found credential.Finding) bool {
		return slices.ContainsFunc(include, func(included string) bool { return filepath.Clean(included) == found.Name })
	})
	return credential.Refusal("the model", findings,
		"To leave it out, move it out of the directory.",
		"To give a gang a secret, move the file, and pass the value with -secret-env or secret_env.",
		"To upload it anyway, pass -include FILE. Every gang that uses the model can then read it.")
}

func pushBar(p client.PushProgress, elapsed time.Duration) string {
	const width = 24
	full, rate := int(width*p.Done/p.Total), float64(p.Done)/elapsed.Seconds()
	return fmt.Sprintf("[%s%s] %3d%%  %s of %s  %s/s  ETA %s", strings.Repeat("#", full), strings.Repeat(".", width-full),
		100*p.Done/p.Total, bytesText(p.Done), bytesText(p.Total), bytesText(int64(rate)),
		duration(time.Duration(float64(p.Total-p.Done)/rate)*time.Second))
}
