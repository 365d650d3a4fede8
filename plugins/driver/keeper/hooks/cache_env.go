package hooks

import (
	"cmp"
	"path/filepath"
	"slices"
)

const (
	envCacheHome = "XDG_CACHE_HOME"
	envUVCache   = "UV_CACHE_DIR"
)

// xdgTools maps the directories of tools that follow XDG_CACHE_HOME to the variables that move only that directory.
var xdgTools = map[string]string{"huggingface": "HF_HOME", "pip": "PIP_CACHE_DIR", "torch": "TORCH_HOME", "uv": envUVCache}

// leftovers are directories in ~/.cache that no program depends on. Most images have one of them.
var leftovers = []string{"conda", "fontconfig", "gangd", "matplotlib", "pip"}

// cacheEnv returns the variables that make tools use the tenant's cache, and whether uv does. env holds the ranks'
// other variables, which take precedence. subdirs is launch.LaneDraft.Subdirs.
//
// Files that are already in the ranks' own cache directory stay in use, since a node may be unable to download them.
// XDG_CACHE_HOME then names that directory, and only the tools without files in it get the tenant's cache.
func cacheEnv(env map[string]string, paths cachePaths, subdirs func(string) ([]string, bool)) (vars map[string]string, hasUVCache bool) {
	vars = make(map[string]string)
	setDefault := func(name, value string) {
		if _, isSet := env[name]; !isSet {
			vars[name] = value
		}
	}
	own := cmp.Or(env[envCacheHome], filepath.Join(env["HOME"], ".cache"))
	existing, onVolume := subdirs(own)
	existing = slices.DeleteFunc(existing, func(name string) bool { return slices.Contains(leftovers, name) })
	isNew := func(name string) bool { return !onVolume && !slices.Contains(existing, name) }

	if len(existing) == 0 && !onVolume {
		vars[envCacheHome] = paths.cache
		// A build that is killed leaves a lock file here, for which later builds would wait forever.
		setDefault("TORCH_EXTENSIONS_DIR", filepath.Join(paths.private, "torch_extensions"))
	} else {
		setDefault(envCacheHome, own)
		for dir, name := range xdgTools {
			if isNew(dir) {
				setDefault(name, filepath.Join(paths.cache, dir))
			}
		}
	}
	if !paths.mounted && isNew("huggingface") && env["HF_HOME"] == "" { // the cache's links to the token need a mount
		setDefault("HF_TOKEN_PATH", filepath.Join(paths.private, "token"))
	}

	// These do not follow XDG_CACHE_HOME.
	setDefault("TORCHINDUCTOR_CACHE_DIR", filepath.Join(paths.cache, "torchinductor"))
	if env["TRITON_HOME"] == "" {
		setDefault("TRITON_CACHE_DIR", filepath.Join(paths.cache, "triton"))
	}
	pythons, onDataVolume := subdirs(filepath.Join(env["HOME"], ".local/share/uv/python"))
	if len(pythons) == 0 && !onDataVolume && env["XDG_DATA_HOME"] == "" {
		setDefault("UV_PYTHON_INSTALL_DIR", filepath.Join(paths.cache, "uv-python"))
	}
	return vars, isNew("uv") && env[envUVCache] == ""
}
