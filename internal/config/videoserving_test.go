package config

import "testing"

func TestOrigins_AreWhatBrowsersSend(t *testing.T) {
	for text, want := range map[string]string{
		"*":                        "*",
		"HTTPS://App.Example:443/": "https://app.example",
		"http://localhost:5173":    "http://localhost:5173",
		"http://[::1]:80":          "http://[::1]",
		"capacitor://localhost":    "capacitor://localhost",
		"app.example":              "",
		"null":                     "",
		"https://*.example":        "",
		"https://app.example/shop": "",
		"https://me@app.example":   "",
		"https://app.example?":     "",
		"https://bücher.example":   "",
	} {
		got, err := origins([]any{text})
		if (err != nil) != (want == "") || err == nil && got[0] != want {
			t.Errorf("%q: got %q, %v, want %q", text, got, err, want)
		}
	}
}

func TestBaseURL_TakesOnlyAPrefix(t *testing.T) {
	for text, want := range map[string]string{
		"https://example.com/gangd/": "https://example.com/gangd",
		"example.com":                "",
		"https://me:pw@example.com":  "",
		"https://example.com?a=b":    "",
	} {
		if got, err := baseURL(text); (err != nil) != (want == "") || err == nil && got != want {
			t.Errorf("%q: got %q, %v, want %q", text, got, err, want)
		}
	}
}
