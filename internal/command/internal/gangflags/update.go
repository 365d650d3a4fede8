package gangflags

import (
	"flag"

	"github.com/gangd/gangd/gangd/client"
)

// Update declares the options that update and rerun share.
func Update(flags *flag.FlagSet, into *client.UpdateRequest) {
	duration := func(field **client.Duration) func(string) error {
		return func(text string) error {
			*field = new(client.Duration)
			return (*field).UnmarshalText([]byte(text))
		}
	}
	flags.StringVar(&into.Tier, "tier", "", "Use the tier with this `NAME`.")
	flags.Func("max-run", "Set max_run, the limit on the run time of all attempts, to `DURATION`. 0s selects\nthe tier's default.", duration(&into.MaxRun))
	flags.Func("estimate", "Set the expected run time to `DURATION`.", duration(&into.Estimate))
}
