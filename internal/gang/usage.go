package gang

// UsageKey identifies the tenant, tier and model to which GPU time is attributed. Model is a name without a version.
type UsageKey struct {
	Tenant string `json:"tenant"`
	Tier   string `json:"tier"`
	Model  string `json:"model"`
}
