package config

import (
	"errors"
	"fmt"
	"net"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/gangd/gangd/internal/config/decode"
	"github.com/gangd/gangd/internal/gang"
)

// maxLevels is the maximum number of topology levels.
const maxLevels = 8

var levelNamePattern = regexp.MustCompile(`^[a-z][a-z0-9_-]{0,39}$`)

func invalidLevelName(s string) string {
	return fmt.Sprintf("Invalid name %q: use a letter a-z followed by up to 39 of a-z, 0-9, '_' and '-'.", s)
}

// labelText decodes a name with the syntax of a gang's template or model.
var labelText = decode.Where(decode.Text, gang.IsLabel,
	fmt.Sprintf("is %%q, but must have up to %d letters, digits, '.', '_', '-' and '/'", gang.MaxLabelLen))

// optional wraps a setter so that an empty string keeps the default.
func optional(set decode.Setter) decode.Setter {
	return func(v any) error {
		if v == "" {
			return nil
		}
		return set(v)
	}
}

var hostPort = decode.Where(decode.Text, func(s string) bool {
	host, port, err := net.SplitHostPort(s)
	if err == nil {
		_, err = strconv.ParseUint(port, 10, 16)
	}
	return err == nil && !strings.ContainsAny(host, "/ ")
}, `is %q, but must be HOST:PORT, such as "127.0.0.1:4750"`)

// coversAllInterfaces reports whether an address has no host, or a host such as 0.0.0.0. Peers cannot connect to such
// an address.
func coversAllInterfaces(address string) bool {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return false
	}
	ip := net.ParseIP(host)
	return host == "" || ip != nil && ip.IsUnspecified()
}

// serverURL decodes an HTTP or HTTPS URL. A bare HOST:PORT means HTTP.
var serverURL = decode.Then(decode.Text, func(s string) (string, error) {
	full := s
	if !strings.Contains(s, "://") {
		full = "http://" + s
	}
	u, err := url.Parse(full)
	if err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" {
		return "", fmt.Errorf(`is %q, but must be a URL, such as "http://127.0.0.1:8500"`, s)
	}
	return strings.TrimSuffix(full, "/"), nil
})

var blobURL = decode.Where(decode.Text, func(s string) bool {
	u, err := url.Parse(s)
	return err == nil && u.Scheme != ""
}, `is %q, but must be a URL, such as "file:///var/lib/gangd/blobs" or "s3://BUCKET?region=REGION"`)

// keyPrefix decodes a Consul KV path, and trims its leading and trailing slashes.
var keyPrefix = decode.Then(decode.Text, func(s string) (string, error) {
	trimmed := strings.Trim(s, "/")
	if trimmed == "" || strings.Contains(trimmed, "//") {
		return "", fmt.Errorf(`is %q, but must be a Consul KV path, such as "gangd"`, s)
	}
	return trimmed, nil
})

// levelNames decodes the names of the topology levels above the node.
var levelNames = decode.Check(decode.Texts, func(list []string) error {
	if len(list) == 0 || len(list) > maxLevels {
		return fmt.Errorf("has %d entries, but must have 1 to %d", len(list), maxLevels)
	}
	for i, level := range list {
		switch {
		case !levelNamePattern.MatchString(level):
			return errors.New("holds " + strings.TrimSuffix(invalidLevelName(level), "."))
		case level == "node":
			return errors.New(`must not contain "node", which is the implicit lowest level`)
		case slices.Contains(list[:i], level):
			return fmt.Errorf("contains %q twice", level)
		}
	}
	return nil
})

// escapeGlob escapes the glob metacharacters in a path.
func escapeGlob(path string) string {
	return regexp.MustCompile(`[*?\[\\]`).ReplaceAllString(path, `\$0`)
}
