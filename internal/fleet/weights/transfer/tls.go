package transfer

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"time"

	"github.com/gangd/gangd/internal/fleet/weights"
)

// serverTLS creates a self-signed certificate for this process. Peers learn its fingerprint over the link, so nodes
// need no server certificates from the operator.
func serverTLS() (config *tls.Config, fingerprint string, err error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, "", err
	}
	template := &x509.Certificate{Subject: pkix.Name{CommonName: "gangd-driver"}, NotBefore: time.Now(), NotAfter: time.Now().AddDate(10, 0, 0)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return nil, "", err
	}
	certificate := tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}
	return &tls.Config{MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{certificate}}, weights.Sum(der), nil
}

// clientTLS accepts only the certificate with this fingerprint.
func clientTLS(fingerprint string) *tls.Config {
	return &tls.Config{
		MinVersion:         tls.VersionTLS13,
		InsecureSkipVerify: true, // replaced by VerifyConnection
		VerifyConnection: func(s tls.ConnectionState) error {
			if weights.Sum(s.PeerCertificates[0].Raw) != fingerprint {
				return errors.New("the peer's certificate is not the one that it reported to the leader")
			}
			return nil
		},
	}
}
