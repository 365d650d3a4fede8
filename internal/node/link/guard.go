package link

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/gangd/gangd/internal/auth"
	"github.com/gangd/gangd/internal/gang"
)

// Guard controls who may open a stream, and which GPUs and lanes the stream may report on. The zero value allows everything.
type Guard struct {
	// TLS is nil for a plaintext link. If it requires client certificates, a certificate's common name identifies its
	// Nomad node.
	TLS *tls.Config
	// Gate is nil if nodes need no token.
	Gate Gate
	// Owns checks that the GPUs and the lane belong to the node, as far as this agent knows. Its error names those
	// that do not. It is called only for nodes that are identified by their token or certificate.
	Owns func(ctx context.Context, node string, lane gang.LaneID, uuids []string) error
	// Foreign reports whether a lane belongs to another installation; it may be nil.
	Foreign func(ctx context.Context, lane gang.LaneID) bool
	// Namespace, if set, is the only Nomad namespace whose tasks may become lanes.
	Namespace string
	// Handle answers the queries of handles (see HandleClient), and checks that the handles belong to the node. It may be nil.
	Handle HandleFunc
	// Refused is called for each rejected client. It may be nil.
	Refused func(client auth.Token, from string, err error)
}

// Gate authenticates tokens.
type Gate interface {
	Authenticate(ctx context.Context, secret string) (auth.Token, error)
	// WatchToken returns a context that ends once the token is no longer valid.
	WatchToken(ctx context.Context, token auth.Token) (staying context.Context, release func())
}

// maxOwnershipChecks limits concurrent ownership checks, because all nodes reconnect at the same time after a failover.
const maxOwnershipChecks = 64

// tokenHeader carries a token as "Bearer SECRET".
const tokenHeader = "authorization"

// principal is the authenticated client of a stream. node is the node that its token or certificate names, or empty
// if the credentials are valid for any node.
type principal struct {
	token auth.Token
	node  string
}

type principalKey struct{}

// identify authenticates the client that is opening a stream.
func (g *Guard) identify(ctx context.Context) (principal, error) {
	client := principal{node: certificateNode(ctx)}
	if g.Gate == nil {
		return client, nil
	}
	header := strings.Join(metadata.ValueFromIncomingContext(ctx, tokenHeader), ",")
	var err error
	client.token, err = g.Gate.Authenticate(ctx, strings.TrimPrefix(header, "Bearer "))
	switch {
	case errors.Is(err, gang.ErrNotNow):
		return client, status.Error(codes.Unavailable, err.Error())
	case err != nil:
		return client, status.Errorf(codes.Unauthenticated, "%v: set the plugin's gangd_token_file to a file containing a node token (gangd token create -role node)", err)
	case client.token.Role != auth.Node:
		return client, status.Errorf(codes.PermissionDenied, "token %s has role %s; the link requires a node token", client.token.ID, client.token.Role)
	case client.token.Node != "" && client.node != "" && client.token.Node != client.node:
		return client, status.Errorf(codes.PermissionDenied, "token %s belongs to node %q, but the certificate to %q", client.token.ID, client.token.Node, client.node)
	}
	client.node = cmp.Or(client.node, client.token.Node)
	return client, nil
}

// certificateNode returns the node that the client's certificate names, or "" if there is no certificate.
func certificateNode(ctx context.Context) string {
	if t, ok := connInfoOf(ctx).AuthInfo.(credentials.TLSInfo); ok && len(t.State.VerifiedChains) > 0 {
		return t.State.VerifiedChains[0][0].Subject.CommonName
	}
	return ""
}

// guardedStream is a stream whose context ends when its token becomes invalid.
type guardedStream struct {
	grpc.ServerStream
	ctx context.Context
}

// Context implements grpc.ServerStream.
func (s guardedStream) Context() context.Context { return s.ctx }

// authenticate is the stream interceptor that authenticates the client, and enforces the per-node stream limit.
func (s *Server) authenticate(server any, stream grpc.ServerStream, info *grpc.StreamServerInfo, serve grpc.StreamHandler) error {
	ctx := stream.Context()
	client, err := s.guard.identify(ctx)
	if err != nil {
		s.refuse(ctx, client, err)
		return err
	}
	if client.node != "" {
		streams := s.streams
		if isExec(info) { // counted separately, so that exec sessions cannot crowd out keepers
			streams = s.execStreams
		}
		if !streams.Acquire(client.node) {
			err := status.Errorf(codes.ResourceExhausted, "node %s has reached the limit of %d open streams", client.node, maxNodeStreams)
			s.refuse(ctx, client, err)
			return err
		}
		defer streams.Release(client.node)
	}
	if s.guard.Gate != nil {
		var release func()
		ctx, release = s.guard.Gate.WatchToken(ctx, client.token)
		defer release()
	}
	err = serve(server, guardedStream{stream, context.WithValue(ctx, principalKey{}, client)})
	if ctx.Err() != nil && stream.Context().Err() == nil {
		return status.Errorf(codes.Unauthenticated, "%v", context.Cause(ctx))
	}
	return err
}

func (s *Server) refuse(ctx context.Context, client principal, err error) {
	from := ""
	if p, ok := peer.FromContext(ctx); ok {
		from = p.Addr.String()
	}
	s.log.Warn("rejected a node connection", "from", from, "node", client.node, "token", client.token.ID, "error", err)
	if s.guard.Refused != nil {
		s.guard.Refused(client.token, from, err)
	}
}

// authorizeClaim rejects a client that reports another node's GPUs or lane, or more GPUs than a host can have.
func (s *Server) authorizeClaim(ctx context.Context, lane string, uuids []string) error {
	if err := s.checkGPULimits(uuids); err != nil {
		return err
	}
	client, _ := ctx.Value(principalKey{}).(principal)
	if client.node == "" || s.guard.Owns == nil {
		return nil
	}
	select {
	case s.ownershipChecks <- struct{}{}:
		defer func() { <-s.ownershipChecks }()
	case <-ctx.Done():
		return ctx.Err()
	}
	if err := s.guard.Owns(ctx, client.node, gang.LaneID(lane), uuids); err != nil {
		if ctx.Err() != nil {
			return ctx.Err() // the client disconnected before ownership was determined
		}
		err = status.Errorf(codes.PermissionDenied, "node %s is not authorized: %v", client.node, err)
		s.refuse(ctx, client, err)
		return err
	}
	return nil
}
