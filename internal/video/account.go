package video

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"fmt"

	"github.com/gangd/gangd/internal/gang"
)

// AccountID identifies a tenant of one cluster. It is the same at every agent, and after a failover.
func AccountID(secret gang.SealKey, tenant string) string {
	mac := hmac.New(sha256.New, []byte(secret))
	fmt.Fprintf(mac, "account %s", tenant)
	return hex.EncodeToString(mac.Sum(nil)[:12])
}
