package transfer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/fleet/weights/cache"
	"github.com/gangd/gangd/internal/store/blob"
)

const (
	// These are the numbers of parallel requests of one download. An object store needs more than a peer, because
	// each of its requests is slower.
	peerRequests   = 4
	originRequests = 16
	// signatureLifetime is the lifetime of a presigned URL that is sent through a proxy.
	signatureLifetime = 15 * time.Minute
)

// errNotYet means that a peer is alive but still waits for the data itself.
var errNotYet = errors.New("the peer does not have the data yet")

type opener func(context.Context) (io.ReadCloser, error)

// source supplies the data of one version. The caller must verify the data.
type source interface {
	manifest(context.Context) (io.ReadCloser, error)
	piece(context.Context, cache.Piece) (io.ReadCloser, error)
	parallelRequests() int
	close()
}

type peerSource struct {
	client      *http.Client
	url, ticket string
}

func newPeerSource(f weights.Fetch, useTLS bool) *peerSource {
	transport := &http.Transport{MaxIdleConnsPerHost: peerRequests, DisableCompression: true}
	scheme := "http"
	if useTLS {
		transport.TLSClientConfig = clientTLS(f.Source.Certificate)
		scheme = "https"
	}
	noRedirects := func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	base := url.URL{Scheme: scheme, Host: f.Source.Address, Path: "/v1/weights/" + f.Digest}
	return &peerSource{&http.Client{Transport: transport, CheckRedirect: noRedirects}, base.String(), f.Source.Ticket}
}

func (s *peerSource) manifest(ctx context.Context) (io.ReadCloser, error) {
	return s.get(ctx, "/manifest", "")
}

func (s *peerSource) piece(ctx context.Context, p cache.Piece) (io.ReadCloser, error) {
	return s.get(ctx, "/files/"+p.FileID, fmt.Sprintf(rangeFormat, p.Offset, p.Offset+p.Bytes-1))
}

func (s *peerSource) get(ctx context.Context, path, byteRange string) (io.ReadCloser, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, s.url+path, nil)
	if err != nil {
		return nil, err
	}
	request.Header.Set("Authorization", "Bearer "+s.ticket)
	content, status, err := send(s.client, request, byteRange)
	if status == http.StatusServiceUnavailable {
		return nil, errNotYet
	}
	return content, err
}

func (s *peerSource) parallelRequests() int { return peerRequests }
func (s *peerSource) close()                { s.client.CloseIdleConnections() }

// originSource reads the blob store: directly, or with presigned URLs through a proxy.
type originSource struct {
	digest string
	store  *blob.Store  // nil if a mirror serves a directory store
	client *http.Client // nil if there is neither a proxy nor a mirror
	mirror *url.URL
}

func newOriginSource(ctx context.Context, o weights.Order, digest string) (s *originSource, err error) {
	s = &originSource{digest: digest}
	transport := &http.Transport{MaxIdleConnsPerHost: originRequests, DisableCompression: true}
	if o.Proxy != "" {
		transport.Proxy = func(*http.Request) (*url.URL, error) { return url.Parse(o.Proxy) }
		s.client = &http.Client{Transport: transport}
	}
	if o.Mirror != "" {
		s.client = &http.Client{Transport: transport}
		s.mirror, err = url.Parse(o.Mirror)
		if err != nil || strings.HasPrefix(o.BlobURL, "file:") {
			return s, err
		}
	}
	s.store, err = blob.Open(ctx, o.BlobURL)
	return s, err
}

func (s *originSource) manifest(ctx context.Context) (io.ReadCloser, error) {
	return s.get(ctx, weights.ManifestKey(s.digest), "")
}

func (s *originSource) piece(ctx context.Context, p cache.Piece) (io.ReadCloser, error) {
	return s.get(ctx, weights.PieceKey(p.SHA256), fmt.Sprintf(rangeFormat, 0, p.Bytes-1))
}

func (s *originSource) get(ctx context.Context, key, byteRange string) (content io.ReadCloser, err error) {
	if s.client == nil {
		return s.store.OpenOnce(ctx, key)
	}
	address := "/" + key
	if s.store != nil {
		address, err = s.store.SignedURL(ctx, key, signatureLifetime)
		if err != nil {
			return nil, err
		}
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return nil, err
	}
	if m := s.mirror; m != nil {
		// The Host header stays the origin's, because it is signed.
		u := request.URL
		u.Scheme = m.Scheme
		u.User = m.User
		u.Host = m.Host
		u.Path = strings.TrimSuffix(m.Path, "/") + u.Path
	}
	content, _, err = send(s.client, request, byteRange)
	if err != nil {
		return nil, fmt.Errorf("get %s through the proxy: %w", key, err)
	}
	return content, nil
}

func (s *originSource) parallelRequests() int { return originRequests }

func (s *originSource) close() {
	if s.client != nil {
		s.client.CloseIdleConnections()
	}
	if s.store != nil {
		s.store.Close()
	}
}

// send returns the body of a successful response. Its errors omit the URL, which may be signed.
func send(client *http.Client, request *http.Request, byteRange string) (content io.ReadCloser, status int, err error) {
	if byteRange != "" {
		request.Header.Set("Range", byteRange)
	}
	response, err := client.Do(request)
	if err != nil {
		return nil, 0, errors.Unwrap(err)
	}
	status = response.StatusCode
	if status != http.StatusOK && status != http.StatusPartialContent {
		_, _ = io.CopyN(io.Discard, response.Body, 4<<10) // drain the body, so that the connection is reused
		response.Body.Close()
		return nil, status, fmt.Errorf("HTTP status %d", status)
	}
	return response.Body, status, nil
}
