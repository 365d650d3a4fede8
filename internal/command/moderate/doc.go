// Package moderate implements the offline tools for writing a moderation policy: moderate and fingerprint.
package moderate
