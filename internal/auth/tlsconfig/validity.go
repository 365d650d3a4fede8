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
func ChainValidity(path string) auth.Validity { return validities(path)[0] }

// CAValidity is like ChainValidity for the certificate that expires last, because a CA file keeps
// the old certificate during a rotation.
func CAValidity(path string) auth.Validity {
	all := validities(path)
	return all[len(all)-1]
}

// validities returns at least one element, ordered by expiry.
func validities(path string) (all []auth.Validity) {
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
