package coordinator

// eraseSecrets drops the secret values of a gang that has ended, and reports whether it had any.
// Its next write also removes them from Consul.
func (g *entry) eraseSecrets() bool {
	erased := g.spec.WithoutSecrets()
	if erased == g.spec {
		return false
	}
	g.spec = erased
	if g.storage == storageWritten {
		g.storage = storageRedacted
	}
	return true
}
