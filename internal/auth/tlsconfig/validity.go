package tlsconfig

import (
	"cmp"
	"crypto/x509"
	"encoding/pem"
	"os"
	"slices"

	"github.com/gangd/gangd/internal/auth"
)

// ChainValidity returns the validity of the certificate in a PEM file that expires first. It returns the zero value
// if the file has no certificate, because the code that loads the file reports that error.
func ChainValidity(path string) auth.Validity { return readValidities(path)[0] }

// CAValidity is like ChainValidity, but returns the validity of the certificate that expires last. A CA file keeps
// the old certificate during a rotation.
func CAValidity(path string) auth.Validity {
	all := readValidities(path)
	return all[len(all)-1]
}

// readValidities returns the validity of each certificate in a PEM file, ordered by expiry. If there is none, it
// returns one zero value.
func readValidities(path string) (all []auth.Validity) {
	text, _ := os.ReadFile(path)
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if cert, err := x509.ParseCertificate(block.Bytes); err == nil {
			all = append(all, auth.Validity{From: cert.NotBefore.UnixMilli(), Until: cert.NotAfter.UnixMilli()})
		}
	}
	if all == nil {
		return []auth.Validity{{}}
	}
	slices.SortFunc(all, func(a, b auth.Validity) int { return cmp.Compare(a.Until, b.Until) })
	return all
}
