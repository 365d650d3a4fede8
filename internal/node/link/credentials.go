package link

import (
	"context"
	"fmt"
	"net"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	"github.com/gangd/gangd/internal/auth/tlsconfig"
	"github.com/gangd/gangd/internal/auth/tokens"
)

// Credentials name the files with which a node shows who it is, and knows gangd. They are
// read for each connection, so that what is in them can be changed at any time, and no
// secret is in an argument, the environment or a record.
type Credentials struct {
	// TokenFile holds a node's token; empty where gangd asks for none.
	TokenFile string `json:"token_file,omitempty"`
	// CAFile vouches for gangd's agents; the link is plain where it is empty.
	CAFile string `json:"ca_file,omitempty"`
	// ServerName is the name in the agents' certificates, where that is not their address.
	ServerName string `json:"server_name,omitempty"`
	// CertFile and KeyFile are the node's own certificate, where gangd asks for one.
	CertFile string `json:"cert_file,omitempty"`
	KeyFile  string `json:"key_file,omitempty"`
}

// Validate says which field is missing.
func (c Credentials) Validate() error {
	switch {
	case (c.CertFile == "") != (c.KeyFile == ""):
		return fmt.Errorf("gangd_cert_file and gangd_key_file must be set together")
	case c.CAFile == "" && (c.CertFile != "" || c.ServerName != ""):
		return fmt.Errorf("gangd_ca_file is required with a client certificate: without it the link does not use TLS")
	}
	return nil
}

// transport is how to connect to the agent at address.
func (c Credentials) transport(address string) (grpc.DialOption, error) {
	if c.CAFile == "" {
		return grpc.WithTransportCredentials(insecure.NewCredentials()), nil
	}
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	cfg, err := tlsconfig.Files{Cert: c.CertFile, Key: c.KeyFile, CA: c.CAFile, ServerName: c.ServerName}.Client(host)
	if err != nil {
		return nil, err
	}
	return grpc.WithTransportCredentials(credentials.NewTLS(cfg)), nil
}

// show adds the token to what a stream begins with.
func (c Credentials) show(ctx context.Context) (context.Context, error) {
	if c.TokenFile == "" {
		return ctx, nil
	}
	secret, err := tokens.ReadSecret(c.TokenFile)
	if err != nil {
		return nil, err
	}
	return metadata.AppendToOutgoingContext(ctx, tokenHeader, "Bearer "+secret), nil
}
