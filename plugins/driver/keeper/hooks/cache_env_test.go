package hooks

import (
	"maps"
	"strings"
	"testing"
)

func TestCacheEnv_KeepsExistingFilesAndSettings(t *testing.T) {
	for name, c := range map[string]struct {
		env      map[string]string
		subdirs  map[string][]string
		volume   string
		want     map[string]string // "" means that the variable is left alone
		withNoUV bool
	}{
		"an empty home": {want: map[string]string{
			"XDG_CACHE_HOME": "/c", "HF_HOME": "", "HF_TOKEN_PATH": "", "TRITON_CACHE_DIR": "/c/triton",
			"TORCHINDUCTOR_CACHE_DIR": "/c/torchinductor", "UV_PYTHON_INSTALL_DIR": "/c/uv-python", "TORCH_EXTENSIONS_DIR": "/p/torch_extensions",
		}},
		"pip's leftovers": {subdirs: map[string][]string{"/h/.cache": {"pip"}}, want: map[string]string{"XDG_CACHE_HOME": "/c"}},
		"models in the home": {
			subdirs: map[string][]string{"/h/.cache": {"huggingface", "whisper"}},
			want:    map[string]string{"XDG_CACHE_HOME": "/h/.cache", "HF_HOME": "", "UV_CACHE_DIR": "/c/uv", "TORCH_HOME": "/c/torch"},
		},
		"uv's files in the home": {
			subdirs:  map[string][]string{"/h/.cache": {"uv"}, "/h/.local/share/uv/python": {"cpython"}},
			want:     map[string]string{"UV_CACHE_DIR": "", "UV_PYTHON_INSTALL_DIR": "", "HF_HOME": "/c/huggingface"},
			withNoUV: true,
		},
		"a home on a volume": {
			volume:   "/h",
			want:     map[string]string{"XDG_CACHE_HOME": "/h/.cache", "HF_HOME": "", "UV_CACHE_DIR": "", "UV_PYTHON_INSTALL_DIR": ""},
			withNoUV: true,
		},
		"the node's directory is empty": {env: map[string]string{"XDG_CACHE_HOME": "/n"}, want: map[string]string{"XDG_CACHE_HOME": "/c"}},
		"the node's directory has models": {
			env: map[string]string{"XDG_CACHE_HOME": "/n"}, subdirs: map[string][]string{"/n": {"torch"}},
			want: map[string]string{"XDG_CACHE_HOME": "", "TORCH_HOME": ""},
		},
		"the gang's variables": {
			env:      map[string]string{"TRITON_HOME": "/t", "TORCHINDUCTOR_CACHE_DIR": "/i", "XDG_DATA_HOME": "/d", "UV_CACHE_DIR": "/u"},
			want:     map[string]string{"TRITON_CACHE_DIR": "", "TORCHINDUCTOR_CACHE_DIR": "", "UV_PYTHON_INSTALL_DIR": "", "UV_CACHE_DIR": ""},
			withNoUV: true,
		},
	} {
		env := map[string]string{"HOME": "/h"}
		maps.Copy(env, c.env)
		subdirs := func(dir string) ([]string, bool) {
			return c.subdirs[dir], c.volume != "" && strings.HasPrefix(dir, c.volume)
		}
		vars, hasUVCache := cacheEnv(env, cachePaths{cache: "/c", private: "/p", mounted: true}, subdirs)
		for variable, want := range c.want {
			if vars[variable] != want {
				t.Errorf("%s: %s = %q, want %q", name, variable, vars[variable], want)
			}
		}
		if hasUVCache == c.withNoUV {
			t.Errorf("%s: uv uses the tenant's cache: %t", name, hasUVCache)
		}
	}
}

func TestCreatesVenvWithUV(t *testing.T) {
	for commands, want := range map[string]bool{
		"/usr/bin/uv run train.py":                      true,
		"sh -c uv -q sync && .venv/bin/python train.py": true,
		"uv venv && uv pip install -r requirements.txt": true,
		"python -m venv .venv && uv sync":               false,
		"uv pip install --system torch":                 false,
		"python yuv run":                                false,
	} {
		if createsVenvWithUV(commands) != want {
			t.Errorf("%q: want %t", commands, want)
		}
	}
}
