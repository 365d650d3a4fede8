package run

import (
	"strings"
	"testing"
)

func TestChangeSettings(t *testing.T) {
	const refused = ""
	for _, c := range []struct{ original, changes, want string }{
		{"python train.py --lr 3e-4 --epochs 9", "--lr 1e-3", "python train.py --lr 1e-3 --epochs 9"},
		{"python train.py --lr=3e-4 --amp", "--seed 1 --lr 1e-3 --amp", "python train.py --lr 1e-3 --amp --seed 1"},
		{"python train.py --bias -1 --layers 1 2", "--bias=-2 --layers 3 4", "python train.py --bias=-2 --layers 3 4"},
		{"python train.py lr=1 +seed=1", "seed=2 depth=3", "python train.py lr=1 seed=2 depth=3"},
		{"python train.py --set a=1", "--set a=2", "python train.py --set a=2"},
		{"python -u train.py", "-u 5", "python -u train.py -u 5"},
		{"python -m train", "-m 5", "python -m train -m 5"},
		{"uv run --python 3.12 train.py", "--python 1", "uv run --python 3.12 train.py --python 1"},
		{"bash train.sh -c a.yaml", "-c b.yaml", "bash train.sh -c b.yaml"},
		{"./train -c a.yaml", "-c b.yaml --tag x --tag y", "./train -c b.yaml --tag x --tag y"},

		{"python train.py --lr 3e-4 data.csv", "--lr 1e-3", refused},
		{"python train.py --tag a --tag b", "--tag c", refused},
		{"python train.py --tag a", "--tag b --tag c", refused},
		{"python train.py -- data.csv", "--lr 1e-3", refused},
		{"python train.py", "SEED=1 python train.py", refused},
		{"python train.py", "-5", refused},
		{"bash -ec script", "--lr 1e-3", refused},
		{"uv run /bin/sh -c script", "--lr 1e-3", refused},
	} {
		original := strings.Fields(c.original)
		args, err := changeSettings(original[0], original[1:], strings.Fields(c.changes))
		got := refused
		if err == nil {
			got = original[0] + " " + strings.Join(args, " ")
		}
		if got != c.want {
			t.Errorf("%s, with %s: got %q (%v), want %q", c.original, c.changes, got, err, c.want)
		}
	}
	if args, err := changeSettings("", nil, []string{"--lr", "1"}); err == nil {
		t.Errorf("the template's arguments were replaced by %q", args)
	}
}

func TestIsPositional(t *testing.T) {
	for word, want := range map[string]bool{
		"1e-4": true, ".5": true, "train.py": true, "configs/a.yaml": true,
		"python": false, "./train.py": false, "7z": false, "eval.py": false,
	} {
		if got := isPositional(word, "eval.py"); got != want {
			t.Errorf("%s: got %t, want %t", word, got, want)
		}
	}
}
