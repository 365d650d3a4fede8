package command

import (
	"os"
	"testing"

	"github.com/gangd/gangd/internal/command/internal/commandtest"
)

func TestModerate(t *testing.T) {
	const policy = "../video/moderation/testdata/policy.hcl"
	for name, s := range map[string]session{
		"moderate":          {args: []string{"moderate", policy}, stdin: "\ufeffa beach\r\n\r\n4K g0re, beheaded\r\n"},
		"moderate-json":     {args: []string{"moderate", "-json", "-tenant", "acme", policy, "Globex ad", "gore-tex"}},
		"moderate-negative": {args: []string{"moderate", "-negative-prompt", "gore", "-tenant", "acne", policy, "a picnic"}},
		"moderate-empty":    {args: []string{"moderate", os.DevNull, "gore"}},
		"moderate-encoding": {args: []string{"moderate", policy}, stdin: "caf\xe9"},
	} {
		t.Run(name, func(t *testing.T) {
			code, out, errOut := runCLI(t.Context(), s)
			commandtest.CompareGolden(t, name, transcript(session{args: s.args, address: "no agent"}, code, out, errOut))
		})
	}
}
