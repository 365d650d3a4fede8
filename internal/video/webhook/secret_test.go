package webhook

import (
	"encoding/base64"
	"fmt"
	"strings"
	"testing"
)

func TestParseSecret_AcceptsOnlyCanonicalSecrets(t *testing.T) {
	encodedKey := func(n int) string { return base64.StdEncoding.EncodeToString(make([]byte, n)) }
	for text, valid := range map[string]bool{
		"whsec_" + encodedKey(24):                    true,
		"whsec_" + encodedKey(64):                    true,
		"whsec_" + encodedKey(23):                    false,
		"whsec_" + encodedKey(65):                    false,
		encodedKey(32):                               false,
		"whsec_" + encodedKey(32) + "\n":             false,
		"whsec_" + strings.Trim(encodedKey(32), "="): false,
		"whsec_" + encodedKey(32)[:42] + "B=":        false, // nonzero trailing bits
		"whsec_" + strings.Repeat("_", 32):           false,
		"whsec_":                                     false,
		"":                                           false,
		"WHSEC_" + strings.Repeat("MfKQ", 10):        false,
	} {
		secret, err := ParseSecret(text)
		if (err == nil) != valid || err == nil && secret.Reveal() != text {
			t.Errorf("%q: %v", text, err)
		}
	}
	one := NewSecret()
	other := NewSecret()
	if _, err := ParseSecret(one.Reveal()); err != nil || one.Reveal() == other.Reveal() {
		t.Errorf("%v: new secrets are %s and %s, want two valid, different secrets", err, one.Reveal(), other.Reveal())
	}
}

func TestSecret_IsNeverPrinted(t *testing.T) {
	secret := NewSecret()
	key, err := base64.StdEncoding.DecodeString(strings.TrimPrefix(secret.Reveal(), "whsec_"))
	if err != nil {
		t.Fatal(err)
	}
	within := struct{ endpoint Endpoint }{Endpoint{Secrets: []Secret{secret}}}
	for _, format := range []string{"%v", "%+v", "%#v", "%s", "%q", "%x", "%d"} {
		for _, value := range []any{secret, &secret, within.endpoint, within, &within} {
			printed := fmt.Sprintf(format, value)
			for _, leak := range []string{secret.Reveal()[6:], fmt.Sprintf("%x", secret.Reveal()[6:]), fmt.Sprintf("%x", key)} {
				if strings.Contains(printed, leak) {
					t.Errorf("%s of a %T prints %s", format, value, printed)
				}
			}
		}
	}
}

// A tenant may supply a secret.
func FuzzParseSecret(f *testing.F) {
	f.Add(NewSecret().Reveal())
	f.Add("whsec_" + strings.Repeat("A", 42) + "B=")
	f.Add("whsec_\r\n")
	f.Fuzz(func(t *testing.T, text string) {
		secret, err := ParseSecret(text)
		if err != nil {
			return
		}
		if signature, err := sign([]Secret{secret}, Message{ID: "m"}, noon); secret.Reveal() != text || err != nil {
			t.Errorf("%q was accepted, and signs %q: %v", text, signature, err)
		}
	})
}
