package moderation

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
)

// Load reads a policy file and the image list that it names.
func Load(path string) (Config, error) {
	src, err := readFile(path, maxPolicyBytes)
	if err != nil {
		return Config{}, fmt.Errorf("read the moderation policy: %w", err)
	}
	file, err := ParsePolicy(path, src)
	c := Config{Text: file.Text, Tenants: file.Tenants}
	if err != nil || file.Images == "" {
		return c, err
	}
	list := file.Images
	if !filepath.IsAbs(list) {
		list = filepath.Join(filepath.Dir(path), list)
	}
	src, err = readFile(list, maxListBytes)
	if err != nil {
		return c, fmt.Errorf("read the image list named by %s: %w", path, err)
	}
	c.Images, err = ParseImages(list, src)
	return c, err
}

func readFile(path string, limit int) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	src, err := io.ReadAll(io.LimitReader(f, int64(limit)+1))
	if len(src) > limit {
		return nil, fmt.Errorf("%s is larger than %d bytes", path, limit)
	}
	return src, err
}

// Empty reports whether there is no term, pattern or image, for any tenant.
func (c *Config) Empty() bool {
	rules := slices.Clone(c.Text.Rules)
	for _, p := range c.Tenants {
		rules = append(rules, p.Rules...)
	}
	return len(c.Images) == 0 && !slices.ContainsFunc(rules, func(r Rule) bool { return len(r.Terms)+len(r.Patterns) > 0 })
}
