package config

import (
	"errors"
	"fmt"
	"net/url"
	"strings"

	"github.com/hashicorp/hcl/v2"

	"github.com/gangd/gangd/internal/config/decode"
	"github.com/gangd/gangd/internal/video"
)

const maxOrigins = 1000

func (r *agentReader) cors(b *hcl.Block) {
	r.read(b.Body, []attribute{{name: "origins", required: true, set: decode.Into(&r.agent.Videos.Serving.Origins, origins),
		doc: "Up to 1,000 origins, each a scheme, a host and an optional port, such as `https://app.example`. The only wildcard is a " +
			"lone `*`, which allows every origin and requires an `auth` block."}})
}

func origins(v any) ([]string, error) {
	list, err := decode.Texts(v)
	if err != nil || len(list) > maxOrigins {
		return nil, fmt.Errorf(`must be a list of up to %d origins, such as ["https://app.example"]`, maxOrigins)
	}
	for i, text := range list {
		origin, valid := normalizeOrigin(text)
		if !valid {
			return nil, fmt.Errorf(`has %q, but an origin is "*", or a scheme and an ASCII host without a path or wildcard, such as "https://app.example"`, text)
		}
		list[i] = origin
	}
	return list, nil
}

// normalizeOrigin returns an origin as browsers send it: in lower case, and without the default port.
func normalizeOrigin(text string) (origin string, valid bool) {
	if text == video.AnyOrigin {
		return text, true
	}
	origin = strings.TrimSuffix(strings.ToLower(text), "/")
	u, err := url.Parse(origin)
	if err != nil || u.Hostname() == "" || origin != u.Scheme+"://"+u.Host || strings.ContainsFunc(origin, func(c rune) bool { return c == '*' || c > '~' }) {
		return "", false
	}
	return strings.TrimSuffix(origin, ":"+map[string]string{"http": "80", "https": "443"}[u.Scheme]), true
}

// baseURL decodes an absolute URL to which paths can be appended.
func baseURL(v any) (string, error) {
	s, err := endpoint(v)
	if err != nil || strings.ContainsAny(s, "?#") {
		return "", errors.New(`must be a URL without a password, query or fragment, such as "https://videos.example.com"`)
	}
	return strings.TrimRight(s, "/"), nil
}
