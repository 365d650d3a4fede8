package config

import (
	"strings"
	"testing"
)

func TestParseGangsJSON_ErrorsNeverQuoteSecrets(t *testing.T) {
	for attributes, want := range map[string]string{
		`"secret_env": {"A": "hf_private"}, "tier": 1`:                                          "must be a string",
		`"secret_env": {"A": "hf_private"} "tier"`:                                              "Invalid JSON",
		`"secretEnv": {"A": "hf_private"}`:                                                      "secret_env",
		`"secret_env": {"A": ["hf_private"]}`:                                                   "must be a string",
		`"secret_env": {"A": "hf_private\u0000"}`:                                               "NUL",
		`"secret_env": {"A": "hf_private"}, "env": {"A": "b"}`:                                  "also in env",
		`"secret_env": {"A": "hf_private", "B": ""}`:                                            "B has no value",
		`"secret_env": {"RANK": "hf_private"}`:                                                  "reserved",
		`"secret_env": {"A": "hf_private"}, "env": {"B": "` + strings.Repeat("x", 16380) + `"}`: "exceed the limit",
	} {
		_, err := ParseGangsJSON("request", []byte(`{"name": "a", "template": "t", "gpus": 1, `+attributes+`}`))
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hf_private") {
			t.Errorf("%.80s: got %v, want %q", attributes, err, want)
		}
	}
}
