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

// Credentials names the files with which a node authenticates itself and verifies gangd. The files are read for each
// connection, so they can be replaced at any time, and no secret appears in an argument, the environment or a record.
type Credentials struct {
	// TokenFile holds a node token. It is empty if gangd requires none.
	TokenFile string `json:"token_file,omitempty"`
	// CAFile holds the CA that verifies gangd's agents. If it is empty, the link does not use TLS.
	CAFile string `json:"ca_file,omitempty"`
	// ServerName is the name in the agents' certificates, if that differs from their address.
	ServerName string `json:"server_name,omitempty"`
	// CertFile and KeyFile hold the node's client certificate and key, if gangd requires one.
	CertFile string `json:"cert_file,omitempty"`
	KeyFile  string `json:"key_file,omitempty"`
}

// Validate returns an error that names a missing field.
func (c Credentials) Validate() error {
	switch {
	case (c.CertFile == "") != (c.KeyFile == ""):
		return fmt.Errorf("gangd_cert_file and gangd_key_file must be set together")
	case c.CAFile == "" && (c.CertFile != "" || c.ServerName != ""):
		return fmt.Errorf("gangd_ca_file is required with a client certificate: without it the link does not use TLS")
	}
	return nil
}

// transport returns the transport credentials for connecting to the agent at address.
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

// withToken adds the node's token to the context's outgoing metadata.
func (c Credentials) withToken(ctx context.Context) (context.Context, error) {
	if c.TokenFile == "" {
		return ctx, nil
	}
	secret, err := tokens.ReadSecret(c.TokenFile)
	if err != nil {
		return nil, err
	}
	return metadata.AppendToOutgoingContext(ctx, tokenHeader, "Bearer "+secret), nil
}
