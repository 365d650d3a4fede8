package runfile

import (
	"encoding/json"
	"flag"
	"io"
	"reflect"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/gang"
)

// optionSamples has values for each option of "gangd run" that describes the gang.
var optionSamples = map[string]struct{ valid, invalid []string }{
	"after":         {[]string{"prep-3o0im9bc", "sweep-3o0im9bc[2]"}, []string{"", "No Gang"}},
	"after-any":     {[]string{"sweep-3o0im9bc"}, []string{"No Gang"}},
	"input":         {[]string{"runs=sweep-3o0im9bc", "poster=prep-3o0im9bc.thumbnail"}, []string{"Runs=sweep-3o0im9bc"}},
	"array":         {[]string{"0-3", "0-99%10", ""}, []string{"many"}},
	"checkpoint":    {valid: []string{"true", "false"}},
	"cpu":           {[]string{"9000"}, []string{"0", "-1"}},
	"env":           {[]string{"A=b=c", "MODE", "EMPTY=", "B=${RANK} <&> %{x} \"\\\n海"}, []string{"GANGD_X=1", "=1", "a b=1"}},
	"estimate":      {[]string{"2d", "90s", "1.5h", "0s"}, []string{"soon", "-1s"}},
	"gpu":           {[]string{"H100"}, []string{strings.Repeat("x", 300)}},
	"gpu-memory":    {[]string{"80GB", "60GiB"}, []string{"80"}},
	"gpus":          {[]string{"2", "16"}, []string{"2048"}},
	"gpus-per-node": {[]string{"1", "2"}, []string{"3"}},
	"image":         {[]string{"r.example/a:1"}, []string{"not an image"}},
	"image-auth":    {valid: []string{"ci"}},
	"include":       {[]string{"data/a.csv"}, []string{""}},
	"infra-retries": {[]string{"0", "5"}, []string{"-1", "101"}},
	"label":         {[]string{"team=x", "a.b/c=${x}", "empty="}, []string{"bad key=x", "a=\xff\n"}},
	"max-run":       {[]string{"7d", "1h30m", "0s"}, []string{"soon", "10"}},
	"memory":        {[]string{"64GiB", "1MB"}, []string{"64"}},
	"model":         {[]string{"wan", "wan@69bc"}, []string{"a b"}},
	"name":          {[]string{"tune", ""}, []string{"Bad Name"}},
	"nodes":         {[]string{"2", "dgx-1,dgx-2"}, []string{"a,,b"}},
	"processes":     {[]string{"gpu", "node", ""}, []string{"all"}},
	"project":       {valid: []string{".", "src", ""}},
	"secret-env":    {valid: []string{"HF_TOKEN", "MODE"}},
	"setup":         {[]string{"pip install -r requirements.txt", "echo \"${HOME}\"\nmake"}, []string{strings.Repeat("x", 20000)}},
	"t":             {valid: []string{"true", "false"}},
	"template":      {[]string{"torch"}, []string{"no template"}},
	"tenant":        {[]string{"acme"}, []string{"a b"}},
	"tier":          {[]string{"background"}, []string{"a b"}},
	"volume":        {[]string{"data:/data", "scratch:/s:rw"}, []string{":", "data:relative/../.."}},
	"work-dir":      {[]string{"/app", "src"}, []string{"../up"}},
}

var projectIDs = []string{"sha256:" + strings.Repeat("a", 64), "sha256:" + strings.Repeat("b", 64)}

// specsFromRequest returns what an agent reads from the draft's request, as client.Submit sends it.
func specsFromRequest(d Draft) ([]gang.Spec, error) {
	request, err := d.Request(projectIDs)
	if err != nil {
		return nil, err
	}
	body, err := json.Marshal([]any{request})
	if err != nil {
		return nil, err
	}
	return config.ParseGangsJSON("request", body)
}

// specsFromFile returns what an agent reads from the draft's file, as "gangd submit" sends it.
func specsFromFile(d Draft) ([]gang.Spec, error) {
	file := d.File()
	src, err := config.ExpandVariables("run.hcl", file.Source, config.VariableInputs{Assignments: file.Assignments})
	if err != nil {
		return nil, err
	}
	src, err = config.ResolveProjects("run.hcl", src, func(string, []string) ([]string, error) { return projectIDs, nil })
	if err != nil {
		return nil, err
	}
	return config.ParseGangs("run.hcl", src)
}

// The request and the file must give equal specifications, and therefore equal idempotency digests.
func TestDraft_RequestEqualsThePrintedFile(t *testing.T) {
	commands := rapid.SampledFrom([][]string{{"true"}, {"python", "train.py", "--lr", "3e-4"}, {"sh", "-c", "echo ${RANK}", ""}})
	var accepted, rejected int
	rapid.Check(t, func(t *rapid.T) {
		for range 10 { // each case tries 10 command lines
			flags := flag.NewFlagSet("run", flag.ContinueOnError)
			flags.SetOutput(io.Discard)
			o := NewOptions(flags, func(name string) string { return environment[name] })
			var args []string
			flags.VisitAll(func(f *flag.Flag) {
				samples, ok := optionSamples[f.Name]
				if !ok {
					t.Fatalf("add -%s to optionSamples", f.Name)
				}
				values := samples.valid
				switch choice := rapid.IntRange(0, 29).Draw(t, "use "+f.Name); {
				case choice == 15 && samples.invalid != nil:
					values = samples.invalid
				case choice < 16:
					return
				}
				for _, value := range rapid.SliceOfN(rapid.SampledFrom(values), 1, 2).Draw(t, f.Name) {
					args = append(args, "-"+f.Name+"="+value)
				}
			})
			argv := commands.Draw(t, "command")
			if err := flags.Parse(args); err != nil {
				t.Fatal(err)
			}
			if o.Check(argv) != nil {
				continue
			}

			draft := o.Draft(argv)
			got, gotErr := specsFromRequest(draft)
			want, wantErr := specsFromFile(draft)
			switch {
			case gotErr == nil && wantErr == nil && reflect.DeepEqual(got, want):
				accepted++
			case gotErr != nil && wantErr != nil && reflect.DeepEqual(config.FieldErrors(gotErr), config.FieldErrors(wantErr)):
				rejected++
			default:
				t.Fatalf("%q:\nthe request gives %s, %v\nthe file gives %s, %v", args, gang.Encode(got), gotErr, gang.Encode(want), wantErr)
			}
		}
	})
	t.Logf("compared %d valid and %d invalid gangs", accepted, rejected)
	if accepted == 0 || rejected == 0 {
		t.Error("the samples must produce both valid and invalid gangs")
	}
}
