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

// Guard says who may open a stream, and for what it may speak. The zero value lets
// everybody in.
type Guard struct {
	// TLS is nil where the link is plain. Where it asks for certificates, the common name
	// of one is that of its node in Nomad.
	TLS *tls.Config
	// Gate is nil where nodes need no token.
	Gate Gate
	// Owns says whether GPUs and a lane are a node's, as far as this agent knows; its error
	// says which are not. It is asked for nodes whose tokens or certificates name them.
	Owns func(ctx context.Context, node string, lane gang.LaneID, uuids []string) error
	// Foreign reports whether a lane belongs to another installation; it may be nil.
	Foreign func(ctx context.Context, lane gang.LaneID) bool
	// Namespace, if set, is the only Nomad namespace whose tasks may become lanes.
	Namespace string
	// Handle answers handles, and checks that they are the node's; it may be nil.
	Handle HandleFunc
	// Refused is told of who was sent away; it may be nil.
	Refused func(who auth.Token, from string, err error)
}

// Gate knows who has which token.
type Gate interface {
	Enter(ctx context.Context, secret string) (auth.Token, error)
	// Stay returns a context that ends once the token no longer stands.
	Stay(ctx context.Context, token auth.Token) (staying context.Context, leave func())
}

// maxClaims bounds the questions of ownership at one time: after a change of leaders all
// nodes come at once.
const maxClaims = 64

// tokenHeader carries a token as "Bearer SECRET".
const tokenHeader = "authorization"

// visitor is who opened a stream: with which token, and of which node that makes it;
// empty for any.
type visitor struct {
	token auth.Token
	node  string
}

type visitorKey struct{}

// identify finds out who opens a stream.
func (g *Guard) identify(ctx context.Context) (visitor, error) {
	who := visitor{node: certified(ctx)}
	if g.Gate == nil {
		return who, nil
	}
	header := strings.Join(metadata.ValueFromIncomingContext(ctx, tokenHeader), ",")
	var err error
	who.token, err = g.Gate.Enter(ctx, strings.TrimPrefix(header, "Bearer "))
	switch {
	case errors.Is(err, gang.ErrNotNow):
		return who, status.Error(codes.Unavailable, err.Error())
	case err != nil:
		return who, status.Errorf(codes.Unauthenticated, "%v: set the plugin's gangd_token_file to a file containing a node token (gangd token create -role node)", err)
	case who.token.Role != auth.Node:
		return who, status.Errorf(codes.PermissionDenied, "token %s has role %s; the link requires a node token", who.token.ID, who.token.Role)
	case who.token.Node != "" && who.node != "" && who.token.Node != who.node:
		return who, status.Errorf(codes.PermissionDenied, "token %s belongs to node %q, but the certificate to %q", who.token.ID, who.token.Node, who.node)
	}
	who.node = cmp.Or(who.node, who.token.Node)
	return who, nil
}

// certified is the node that a certificate names; empty without one.
func certified(ctx context.Context) string {
	if t, ok := connInfoOf(ctx).AuthInfo.(credentials.TLSInfo); ok && len(t.State.VerifiedChains) > 0 {
		return t.State.VerifiedChains[0][0].Subject.CommonName
	}
	return ""
}

// guarded is a stream that ends with its token.
type guarded struct {
	grpc.ServerStream
	ctx context.Context
}

// Context implements grpc.ServerStream.
func (s guarded) Context() context.Context { return s.ctx }

// enter lets in who may open a stream.
func (s *Server) enter(server any, stream grpc.ServerStream, info *grpc.StreamServerInfo, serve grpc.StreamHandler) error {
	ctx := stream.Context()
	who, err := s.guard.identify(ctx)
	if err != nil {
		s.refuse(ctx, who, err)
		return err
	}
	if who.node != "" {
		streams := s.streams
		if isExec(info) { // sessions must not take the keepers' places
			streams = s.execStreams
		}
		if !streams.Take(who.node) {
			err := status.Errorf(codes.ResourceExhausted, "node %s has reached the limit of %d open streams", who.node, maxNodeStreams)
			s.refuse(ctx, who, err)
			return err
		}
		defer streams.Give(who.node)
	}
	if s.guard.Gate != nil {
		var leave func()
		ctx, leave = s.guard.Gate.Stay(ctx, who.token)
		defer leave()
	}
	err = serve(server, guarded{stream, context.WithValue(ctx, visitorKey{}, who)})
	if ctx.Err() != nil && stream.Context().Err() == nil {
		return status.Errorf(codes.Unauthenticated, "%v", context.Cause(ctx))
	}
	return err
}

func (s *Server) refuse(ctx context.Context, who visitor, err error) {
	from := ""
	if p, ok := peer.FromContext(ctx); ok {
		from = p.Addr.String()
	}
	s.log.Warn("rejected a node connection", "from", from, "node", who.node, "token", who.token.ID, "error", err)
	if s.guard.Refused != nil {
		s.guard.Refused(who.token, from, err)
	}
}

// claim refuses who speaks for GPUs or a lane of another node than its own, and who tells of
// more GPUs than a host has.
func (s *Server) claim(ctx context.Context, lane string, uuids []string) error {
	if err := s.plausible(uuids); err != nil {
		return err
	}
	who, _ := ctx.Value(visitorKey{}).(visitor)
	if who.node == "" || s.guard.Owns == nil {
		return nil
	}
	select {
	case s.claims <- struct{}{}:
		defer func() { <-s.claims }()
	case <-ctx.Done():
		return ctx.Err()
	}
	if err := s.guard.Owns(ctx, who.node, gang.LaneID(lane), uuids); err != nil {
		if ctx.Err() != nil {
			return ctx.Err() // it has left, and nobody knows whose they are
		}
		err = status.Errorf(codes.PermissionDenied, "node %s is not authorized: %v", who.node, err)
		s.refuse(ctx, who, err)
		return err
	}
	return nil
}
