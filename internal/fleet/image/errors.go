package image

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"regexp"
	"strings"

	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/remote/transport"

	"github.com/gangd/gangd/internal/fleet/catalog"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/policy"
)

// ErrUnavailable is wrapped when a registry is unreachable, overloaded or failing.
var ErrUnavailable = errors.New("the registry is unavailable")

// ErrUnverified is wrapped when a blob is corrupt or its scan does not finish. A retry may or may not succeed.
var ErrUnverified = errors.New("verification failed")

// brokenConnection matches the errors of net/http that have no exported type.
var brokenConnection = regexp.MustCompile(`stream error: |http2: |TLS handshake timeout|server closed idle connection`)

// ContentError is a refusal caused by the image's content, so downloading the same digest again cannot help.
type ContentError struct{ error }

// Unwrap returns the *gang.RefusedError.
func (e ContentError) Unwrap() error { return e.error }

// TooLarge returns the refusal for an image whose layers exceed max_image_size. form is "compressed" or "unpacked".
func TooLarge(pull catalog.Pull, form string) error {
	remedy := "use a smaller image"
	if pull.Tenant != "" {
		remedy = policy.Remedy("max_image_size", "tenant", pull.Tenant)
	}
	return ContentError{policy.OverLimit.Refuse("image", "the %s layers of %s exceed the limit of %d MiB; %s", form, pull.Ref, pull.Policy.Bytes()>>20, remedy)}
}

// httpStatusOf returns the HTTP status that caused err, or 0.
func httpStatusOf(err error) int {
	if e, ok := errors.AsType[*transport.Error](err); ok {
		return e.StatusCode
	}
	return 0
}

// pullError classifies an error as a refusal or a transient failure. It drops URLs, which may be signed, and response
// bodies, which may repeat credentials or come from a server that is not a registry.
func (im *Image) pullError(err error) error {
	pull := im.pull
	if failed, ok := errors.AsType[*CredentialsError](err); ok {
		return failed
	}
	if refused, ok := errors.AsType[*gang.RefusedError](err); ok {
		return refused
	}
	if e, ok := err.(*url.Error); ok {
		return im.pullError(e.Err)
	}
	switch status := httpStatusOf(err); {
	case status == http.StatusNotFound:
		return gang.RefuseField("image", "%s was not found in its registry", pull.Ref)
	case status == http.StatusUnauthorized || status == http.StatusForbidden:
		return gang.RefuseField("image", "access to %s was denied: %s", pull.Ref, im.denialRemedy())
	case status == http.StatusTooManyRequests || status == http.StatusRequestTimeout || status >= http.StatusInternalServerError:
		return fmt.Errorf("%w: it answered with status %d", ErrUnavailable, status)
	case status != 0:
		return gang.RefuseField("image", "the registry of %s answered with status %d", pull.Ref, status)
	case strings.Contains(err.Error(), "no token in bearer response"):
		return gang.RefuseField("image", "the registry of %s did not issue a token", pull.Ref)
	case isNetworkFailure(err):
		return fmt.Errorf("%w: %.300v", ErrUnavailable, err)
	case errors.Is(err, remote.ErrSchema1) || strings.Contains(err.Error(), "no child with platform"): // falls to the refusal below, even for the operator
	case pull.Tenant == "": // not a refusal, so that accepted videos wait while the operator repairs, say, a certificate
		return err
	}
	return gang.RefuseField("image", "cannot read %s: %.300v", pull.Ref, err)
}

// denialRemedy returns advice that names the credentials that were used, and who can change them.
func (im *Image) denialRemedy() string {
	const ownCredentials = "image_auth (in a Nomad job, auth)"
	switch pull := im.pull; {
	case pull.Tenant == "":
		return "check the name, and the Docker credentials of the gangd agents"
	case pull.Auth != nil:
		return "check the name, and the credentials in " + ownCredentials
	case !pull.UsesGrant():
		return fmt.Sprintf("check the name, or set %s; to grant the agent's credentials instead, %s",
			ownCredentials, policy.Remedy("image_credentials", "tenant", pull.Tenant))
	case im.anonymous:
		return fmt.Sprintf("the agent has no Docker credentials for %s; ask an operator to check its Docker configuration and credential helper, or set %s",
			pull.Ref.Registry, ownCredentials)
	}
	return "the registry refused the agent's Docker credentials; check the name, ask an operator to check their permissions, or set " + ownCredentials
}

func isNetworkFailure(err error) bool {
	if dns, ok := errors.AsType[*net.DNSError](err); ok && dns.IsNotFound {
		return false
	}
	return errors.As(err, new(*net.OpError)) || brokenConnection.MatchString(err.Error()) ||
		errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, io.EOF)
}
