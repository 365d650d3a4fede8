package tenantcache

import (
	"os"
	"path/filepath"
)

const huggingFaceDir = "huggingface"

// tokenFiles are the files in which Hugging Face's libraries store a login, in the middle of their cache.
var tokenFiles = []string{"token", "stored_tokens"}

// linkTokens replaces the token files with symbolic links into PrivateDir, so that each gang has its own login. A
// variable could move them too, but would then override the HF_HOME that a program sets for itself. A logout deletes
// the links, so they are restored at both ends of a lease.
//
// If that fails, the cache is retired, because it may hold a token.
func (l *Lease) linkTokens() {
	if err := l.inCacheAsUser(linkTokensIn); err != nil {
		_ = l.cache.retire()
	}
}

// inCacheAsUser calls f with the rights of the lease's user, who cannot reach the cache by its path.
func (l *Lease) inCacheAsUser(f func(*os.Root) error) error {
	root, err := os.OpenRoot(l.cache.join(viewDir, CacheDir))
	if err != nil {
		return err
	}
	defer root.Close()
	return l.user.Do(func() error { return f(root) })
}

func linkTokensIn(root *os.Root) error {
	if err := root.MkdirAll(huggingFaceDir, 0o700); err != nil {
		return err
	}
	if err := root.Chmod(huggingFaceDir, openMode); err != nil {
		return err
	}
	for _, file := range tokenFiles {
		name := filepath.Join(huggingFaceDir, file)
		target := filepath.Join("..", "..", PrivateDir, file)
		if existing, _ := root.Readlink(name); existing == target {
			continue
		}
		draft := name + "." + randomName() // other lanes may be doing the same
		if err := root.Symlink(target, draft); err != nil {
			return err
		}
		if err := root.Rename(draft, name); err != nil {
			return err
		}
	}
	return nil
}
