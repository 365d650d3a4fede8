package catalog

import (
	"strings"

	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/policy"
)

const (
	// TenantImageDir holds ImageFile and ImageConfigFile in a version of a tenant's image.
	TenantImageDir = weights.PrivateDir + "/image"
	// ImageConfigFile holds an ImageConfig as JSON.
	ImageConfigFile = "config.json"
)

// Pull is a tenant's request for an image.
type Pull struct {
	Tenant string
	Ref    gang.ImageRef
	// Auth is nil for anonymous access.
	Auth   *gang.RegistryAuth
	Policy policy.Images
}

// Name returns the name under which the image is stored.
func (p Pull) Name() string { return gang.TenantImagePrefix + p.Tenant + ":" + p.Ref.Repository() }

// ImageConfig is how a tenant's image is run.
type ImageConfig struct {
	// Tenant and Source give every stored image a digest and pieces of its own.
	Tenant string `json:"tenant"`
	Source string `json:"source"`

	Entrypoint []string `json:"entrypoint,omitempty"`
	Cmd        []string `json:"cmd,omitempty"`
	Env        []string `json:"env,omitempty"`
	WorkDir    string   `json:"work_dir,omitempty"`
	User       string   `json:"user,omitempty"`
	// Layers are paths in the version, lowest first, and may repeat. An image that a release stored has ImageFile instead.
	Layers []string `json:"layers,omitempty"`
	// Home is the home directory of the image's USER. Only releases set it.
	Home string `json:"home,omitempty"`
	// Shell is the path of sh, if the image has one.
	Shell string `json:"shell,omitempty"`
}

// Owner returns the tenant whose private image m is, or "" for the operator's models and images.
func (m Model) Owner() string {
	rest, private := strings.CutPrefix(m.Name, gang.TenantImagePrefix)
	if !private {
		return ""
	}
	tenant, _, _ := strings.Cut(rest, ":")
	return tenant
}
