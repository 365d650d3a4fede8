package webhook

import (
	"net/http"
	"net/netip"
	"strings"
	"testing"
)

func TestCheckURL_AppliesRules(t *testing.T) {
	strict := Rules{Blocked: []netip.Prefix{netip.MustParsePrefix("8.8.0.0/16")}}
	private := Rules{Private: true, PlainHTTP: true, Blocked: []netip.Prefix{netip.MustParsePrefix("10.1.0.0/16"), netip.MustParsePrefix("fd01::/16")}}
	for _, c := range []struct {
		rules   Rules
		url     string
		refused string // a substring of the error, or "" if the URL is allowed
	}{
		{strict, "https://hooks.example.com/gangd?token=1", ""},
		{strict, "https://hooks.example.com.:8443", ""},
		{strict, "https://xn--bcher-kva.example", ""},
		{strict, "https://1.1.1.1/", ""},
		{strict, "https://[2606:4700:4700::1111]/", ""},
		{strict, "https://[64:ff9b::1.1.1.1]/", ""},
		{strict, "http://hooks.example.com", "use https"},
		{strict, "file:///etc/passwd", "use https"},
		{strict, "hooks.example.com", "use https"},
		{strict, "https:hooks.example.com", "invalid host"},
		{strict, "https://", "invalid host"},
		{strict, "https://hooks.example.com:0", "port 0"},
		{strict, "https://hooks.example.com:65536", "port 65536"},
		{strict, "https://me@hooks.example.com", "user name"},
		{strict, "https://me:secret@hooks.example.com", "user name"},
		{strict, "https://hooks.example.com/#", "fragment"},
		{strict, "https://hooks.example.com/\n", "control character"},
		{strict, "https://hooks.example.com/" + strings.Repeat("a", 2048), "2048"},
		{strict, "https://" + strings.Repeat("a.", 127) + "example", "invalid host"},
		{strict, "https://bücher.example", "ASCII"},
		{strict, "https://localhost", "internal host"},
		{strict, "https://consul.:8500", "internal host"},
		{strict, "https://8.8.4.4", "blocked"},

		{private, "http://hooks:8080/", ""},
		{private, "http://127.0.0.1:8080/", ""},
		{private, "http://[fd00::1]/", ""},
		{private, "http://10.2.0.1/", ""},
		{private, "http://10.1.0.1/", "blocked"},
		{private, "http://[::ffff:10.1.0.1]/", "blocked"},
		{private, "http://[fd01::1%25eth0]/", "blocked"},
		{private, "http://169.254.169.254/latest/meta-data", "169.254.169.254"},
		{private, "http://[fe80::1]/", "fe80::1"},
		{private, "ftp://hooks/", "use https"},
	} {
		err := CheckURL(c.url, c.rules)
		if (err == nil) != (c.refused == "") || err != nil && !strings.Contains(err.Error(), c.refused) {
			t.Errorf("%.100s: %v, want %q", c.url, err, c.refused)
		}
		if err != nil && strings.Contains(err.Error(), "secret") {
			t.Errorf("%v: the error reveals the password", err)
		}
	}
}

// nonPublicHosts holds various spellings of addresses that are not on the public Internet.
var nonPublicHosts = []string{
	"0.0.0.0", "10.0.0.1", "100.64.0.1", "127.0.0.1", "127.8.8.8", "169.254.169.254", "172.16.0.1", "192.168.0.1", "224.0.0.1", "255.255.255.255",
	"127.1", "2130706433", "0x7f000001", "0x7f.0.0.1", "0177.0.0.1", "127.0.0.1.", "１２７.0.0.1",
	"[::]", "[::1]", "[fe80::1]", "[fe80::1%25eth0]", "[fd00::1]", "[ff02::1]",
	"[::ffff:127.0.0.1]", "[::ffff:a00:1]", "[::127.0.0.1]", "[64:ff9b::10.0.0.1]", "[64:ff9b::7f00:1]", "[64:ff9b:1::1.1.1.1]", "[2002:7f00:1::]", "[2001:0:7f00:1::]",
}

func TestCheckURL_RefusesNonPublicAddressesInAnySpelling(t *testing.T) {
	for _, host := range nonPublicHosts {
		for _, port := range []string{"", ":443"} {
			if CheckURL("https://"+host+port, Rules{}) == nil {
				t.Errorf("CheckURL accepted %s%s", host, port)
			}
		}
	}
}

// The tenant controls the URL.
func FuzzCheckURL(f *testing.F) {
	for _, seed := range []string{"https://hooks.example.com:8443/a?b=c", "https://me@[::1%25eth0]:1/#", "https:a", "//", "https://%31%30.0.0.1"} {
		f.Add(seed)
	}
	for _, host := range nonPublicHosts {
		f.Add("https://" + host)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if CheckURL(text, Rules{}) != nil {
			return
		}
		request, err := http.NewRequest(http.MethodPost, text, nil)
		if err != nil {
			t.Fatalf("%q passes, but is not a valid URL: %v", text, err)
		}
		to, err := netip.ParseAddr(strings.TrimSuffix(request.URL.Hostname(), "."))
		if request.URL.Scheme != "https" || err == nil && (!to.IsGlobalUnicast() || to.IsPrivate()) {
			t.Errorf("CheckURL accepted %q, which is not a public HTTPS URL", text)
		}
	})
}
