package mask

import (
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// maskNaively is a reference implementation of the package's rule, for values that have only one form.
func maskNaively(text string, values []string) string {
	var out strings.Builder
	coveredUntil := 0
	for i := range len(text) {
		for _, value := range values {
			if !strings.HasPrefix(text[i:], value) {
				continue
			}
			if i >= coveredUntil {
				out.WriteString(Marker)
			}
			coveredUntil = max(coveredUntil, i+len(value))
		}
		if i >= coveredUntil {
			out.WriteByte(text[i])
		}
	}
	return out.String()
}

// With an alphabet of two letters, values often overlap, contain each other and share prefixes.
func TestStream_MasksTheSameHoweverTheOutputIsDivided(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		value := rapid.OneOf(rapid.StringMatching(`[ab]{4,7}`), rapid.StringMatching(`[ab]{8,30}`))
		values := rapid.SliceOfN(value, 1, 4).Draw(t, "values")
		beginning := rapid.Custom(func(t *rapid.T) string {
			value := rapid.SampledFrom(values).Draw(t, "value")
			return value[:rapid.IntRange(1, len(value)).Draw(t, "length")]
		})
		part := rapid.OneOf(rapid.SampledFrom(values), beginning, rapid.StringMatching(`[abc\r\n]{0,40}`))
		text := strings.Join(rapid.SliceOf(part).Draw(t, "parts"), "")

		stream := New(values...).NewStream()
		var got []byte
		for rest := text; rest != ""; {
			n := rapid.IntRange(1, len(rest)).Draw(t, "piece")
			got = stream.Append(got, []byte(rest[:n]))
			rest = rest[n:]
		}
		if got, want := string(stream.Flush(got)), maskNaively(text, values); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}

func TestStream_WithholdsOnlyWhatMayBeASecret(t *testing.T) {
	stream := New("hf_token").NewStream()
	for _, step := range [][2]string{
		{"\r 10%", "\r 10%"},
		{"\r 20% epoch", "\r 20% epoc"},
		{" 2 hf_to", "h 2 "},
		{"p\n", "hf_top\n"},
		{"hf_token", "***"},
	} {
		if got := string(stream.Append(nil, []byte(step[0]))); got != step[1] {
			t.Errorf("%q yields %q, want %q", step[0], got, step[1])
		}
	}
}

func TestStream_MasksTheRestOfASecretAfterAFlush(t *testing.T) {
	stream := New("hf_token").NewStream()
	got := stream.Flush(stream.Append(nil, []byte("hf_")))
	got = stream.Append(got, []byte("token!"))
	if string(got) != "hf_***!" {
		t.Errorf("got %q, want the rest of the secret masked", got)
	}
}

// The printed forms are those of Python 3 and Bash.
func TestText_MasksTheUsualForms(t *testing.T) {
	const key = "-----BEGIN KEY-----\nMIIE+v/Q\nA==\n-----END KEY-----\n"
	const password = `p'a"s\s/w é`
	for name, c := range map[string]struct{ value, printed, want string }{
		"key":              {key, key, "***\n"},
		"key with CRLF":    {key, strings.ReplaceAll(key, "\n", "\r\n"), "***\r\n"},
		"key without CRLF": {strings.ReplaceAll(key, "\n", "\r\n"), key, "***\n"},
		"key in a logger":  {key, "[0] -----BEGIN KEY-----\n[0] MIIE+v/Q\n", "[0] ***\n[0] ***\n"},
		"repr of a key":    {key, `'-----BEGIN KEY-----\nMIIE+v/Q\nA==\n-----END KEY-----\n'`, `'***\n'`},
		"repr":             {password, `'p\'a"s\\s/w é'`, `'***'`},
		"repr with quote":  {`it's\`, `"it's\\"`, `"***"`},
		"json.dumps":       {password, `"p'a\"s\\s/w \u00e9"`, `"***"`},
		"JSON in UTF-8":    {password, `"p'a\"s\\s/w é"`, `"***"`},
		"quote":            {password, `p%27a%22s%5Cs/w%20%C3%A9@`, `***@`},
		"quote, all":       {password, `p%27a%22s%5Cs%2Fw%20%C3%A9@`, `***@`},
		"urlencode":        {password, `t=p%27a%22s%5Cs%2Fw+%C3%A9`, `t=***`},
		"set -x":           {password, `+ login 'p'\''a"s\s/w é'`, `+ login '***'`},
		"run variable":     {"token-of-${RANK}", "token-of-3", "***3"},
		"short value":      {"1", "step 1 of 10", "step 1 of 10"},
		"short with space": {" 1 \n", "step 1 \n", "step 1 \n"},
		"short lines":      {"{\n  \"key\": \"abcd\"\n}", "loss {1}", "loss {1}"},
	} {
		if got := New(c.value).Text(c.printed); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestError_KeepsItsKind(t *testing.T) {
	secrets := New("hunter2")
	err := secrets.Error(fmt.Errorf("exec /hunter2/run: %w", fs.ErrNotExist))
	if err.Error() != "exec /***/run: file does not exist" || !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("got %v, want a masked error that wraps ErrNotExist", err)
	}
	if err := secrets.Error(nil); err != nil {
		t.Errorf("Error(nil) = %v, want nil", err)
	}
}
