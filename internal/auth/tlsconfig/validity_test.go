package tlsconfig

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"os"
	"path/filepath"
	"testing"
	"time"
)

func TestValidity_SeveralCertificates(t *testing.T) {
	public, key, _ := ed25519.GenerateKey(rand.Reader)
	text := pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: []byte("no certificate")})
	for _, until := range []int64{2000, 1000, 3000} {
		cert := &x509.Certificate{NotBefore: time.Unix(1, 0), NotAfter: time.Unix(until, 0)}
		der, err := x509.CreateCertificate(rand.Reader, cert, cert, public, key)
		if err != nil {
			t.Fatal(err)
		}
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})...)
	}
	path := filepath.Join(t.TempDir(), "all.pem")
	if err := os.WriteFile(path, text, 0o600); err != nil {
		t.Fatal(err)
	}
	if chain, ca := ChainValidity(path), CAValidity(path); chain.From != 1000 || chain.Until != 1000_000 || ca.Until != 3000_000 {
		t.Errorf("chain %+v, CA %+v", chain, ca)
	}
	if got := ChainValidity(""); got.Until != 0 {
		t.Errorf("ChainValidity without a file = %+v, want no expiry", got)
	}
}
