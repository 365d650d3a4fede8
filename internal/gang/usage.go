package gang

// UsageKey is what GPU time is attributed to. Model has no version.
type UsageKey struct {
	Tenant string `json:"tenant"`
	Tier   string `json:"tier"`
	Model  string `json:"model"`
}
