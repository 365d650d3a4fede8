package view

import (
	"fmt"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/terminal"
)

func TestPrintGangs_TellsRunsApartIn80Columns(t *testing.T) {
	const same = "train.py --model llama-3-8b-instruct --data /datasets/fineweb-edu --batch-size 64 "
	type run struct{ args, label, want string }
	for name, runs := range map[string][]run{
		"a sweep": {{args: same + "--lr 1e-4", want: "--lr 1e-4"}, {args: same + "--lr 3e-4", want: "--lr 3e-4"}},
		"a flag":  {{args: same + "--amp --epochs 10", want: "--amp"}, {args: same + "--epochs 10"}},
		"labels":  {{args: same, label: "a", want: "[try=a]"}, {args: same, label: "b", want: "[try=b]"}},
		"a grid": {
			{args: same + "--learning-rate 1e-4 --weight-decay 0.1 --random-seed 1", want: "1e-4 0.1 1"},
			{args: same + "--learning-rate 3e-4 --weight-decay 0.01 --random-seed 2", want: "3e-4 0.01 2"},
		},
		"long paths": {
			{args: "train.py configs/experiments/scaling/january/small/with-a-long-file-name.yaml", want: "small"},
			{args: "train.py configs/experiments/scaling/january/large/with-a-long-file-name.yaml", want: "large"},
		},
		"after another sweep": {
			{args: "train.py --model mistral-small-24b-instruct --data the-stack-deduplicated --lr 1e-4"},
			{args: "train.py --model llama-3-8b-instruct-extended --data fineweb-educational --lr 2e-4", want: "2e-4"},
			{args: "train.py --model llama-3-8b-instruct-extended --data fineweb-educational --lr 3e-4", want: "3e-4"},
		},
		"among other runs": {
			{args: "train.py --lr 1e-4", want: "--lr 1e-4"},
			{args: "train.py --lr 1e-4 --seed 1"},
			{args: "train.py --lr 1e-4 --seed 2"},
			{args: "train.py --lr 1e-4 --some-rare-option value --another-rare-option value", want: "--lr 1e-4"},
			{args: "train.py --lr 3e-4 --some-rare-option value --another-rare-option value", want: "--lr 3e-4"},
		},
	} {
		var gangs []client.Gang
		for i, r := range runs {
			g := client.Gang{ID: fmt.Sprintf("train-%08d", i), Tier: "production", Tenant: "research", GPUs: 8, State: client.Succeeded, Accepted: time.Now().UnixMilli()}
			g.Command = "python"
			g.Args = strings.Fields(r.args)
			if r.label != "" {
				g.Labels = map[string]string{"try": r.label}
			}
			gangs = append(gangs, g)
		}
		// A failure's reason, and a colleague's name, compete for the space.
		crowded := append(gangs, client.Gang{
			ID: "eval-00000000", Tier: "production", Tenant: "research", User: "colleague@workstation", State: client.Failed,
			Why: strings.Repeat("reason ", 20), Accepted: time.Now().UnixMilli(),
		})
		for _, list := range [][]client.Gang{gangs, crowded} {
			var out strings.Builder
			PrintGangs(&terminal.Terminal{Out: &out, Live: true, Width: func() int { return 80 }, Now: time.Now}, list, "")
			lines := strings.Split(out.String(), "\n")[1:]
			for i, r := range runs {
				if !strings.Contains(lines[i], r.want) || utf8.RuneCountInString(lines[i]) > 80 {
					t.Errorf("%s: row %d lacks %q, or is too long:\n%s", name, i, r.want, &out)
				}
			}
		}
	}
}
