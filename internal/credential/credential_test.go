package credential

import (
	"crypto/ed25519"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"strings"
	"testing"

	"golang.org/x/text/encoding/unicode"

	"github.com/gangd/gangd/internal/auth"
)

// samples holds keys and a token. They are generated when the test runs, so that the repository holds no key.
type samples struct{ der, pem, public, token string }

func newSamples(t *testing.T) samples {
	der, err := x509.MarshalPKCS8PrivateKey(ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)))
	if err != nil {
		t.Fatal(err)
	}
	_, token := auth.New(auth.Token{Role: auth.Operator}, [auth.RandomBytes]byte{1})
	return samples{der: string(der), pem: encode("PRIVATE KEY", der, nil), public: encode("PUBLIC KEY", der, nil), token: token}
}

func encode(kind string, content []byte, headers map[string]string) string {
	return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: content, Headers: headers}))
}

var (
	ownToken  = strings.Repeat("5f", 32)
	madeUpKey = strings.Repeat("0a", 20)
)

func isFound(name, content string) bool {
	finder := NewFinder([]string{"", "any", ownToken}, func(string) bool { return false })
	_, found := finder.Examine("/project/"+name, name, []byte(content))
	return found
}

func TestExamine_WellKnownNames(t *testing.T) {
	for _, name := range strings.Fields(`.env app/.env.local .env.production .env~ .ENV .envrc .netrc _netrc .ssh/id_ed25519 .ssh/work
		backup/.aws/credentials .aws/sso/cache/a.json .gnupg/secring .kube/config .docker/config.json .git-credentials .pypirc .pgpass
		.config/gcloud/credentials.db .config/gh/hosts.yml .cache/huggingface/token .vault-token .kaggle/kaggle.json id_rsa client.p12
		team.token node.consul.token ca.key hf_token.txt api_key.txt secret.txt password.txt
		kubeconfig .databrickscfg .modal.toml terraform.tfstate terraform.tfstate.backup`) {
		if !isFound(name, "made-up\n") {
			t.Errorf("%s was not recognized as a credential", name)
		}
	}
}

func TestExamine_LocalSettingsOfDVC(t *testing.T) {
	for setting, want := range map[string]bool{
		"secret_access_key = " + madeUpKey: true, "password = made-up-1": true, "connection_string = AccountName=a;AccountKey=b": true,
		"url = s3://bucket/data": false, "profile = research": false,
	} {
		if got := isFound(".dvc/config.local", "['remote \"store\"']\n    "+setting+"\n"); got != want {
			t.Errorf("%s: found %v, want %v", setting, got, want)
		}
	}
}

func TestExamine_Content(t *testing.T) {
	s := newSamples(t)
	serviceAccount, _ := json.Marshal(map[string]string{"type": "service_account", "private_key": s.pem})
	encrypted := encode("RSA PRIVATE KEY", []byte(s.der), map[string]string{"Proc-Type": "4,ENCRYPTED", "DEK-Info": "AES-128-CBC,00"})
	utf16 := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder()
	for name, content := range map[string]string{
		"deploy":                  s.pem,
		"key.example":             s.pem,
		"openssh":                 encode("OPENSSH PRIVATE KEY", []byte("short"), nil),
		"bundle.crt":              encode("CERTIFICATE", make([]byte, 9000), nil) + s.pem,
		"encrypted.txt":           "Bag Attributes\n" + encrypted,
		"pgp.asc":                 "mine:\n" + encode("PGP PRIVATE KEY BLOCK", []byte(s.der), map[string]string{"Comment": "a"}),
		"putty":                   "PuTTY-User-Key-File-3: ssh-ed25519\n",
		"account.json":            string(serviceAccount),
		"values.yaml":             "key: |\n  " + strings.ReplaceAll(s.pem, "\n", "\n  "),
		"notes":                   s.token + "\n",
		"run.sh":                  "export GANGD_TOKEN=" + ownToken,
		"lib/site-packages/a.txt": ownToken,
		"agent.env":               "NOMAD_TOKEN=0b9c1d2e-0000\n",
		"credentials":             "[default]\naws_secret_access_key = madeUpValue\n",
		"secrets.yaml":            `password: "made-up"`,
		".npmrc":                  "//registry.example/:_authToken=made-up",

		"wandb_key.txt":   madeUpKey + "\n",
		"openai_key":      "sk-" + madeUpKey,
		"db_password.txt": "S3cr!t",
		"secrets.sh":      "export HF_TOKEN=hf_" + madeUpKey,
		"client_secret_1.apps.googleusercontent.com.json": `{"client_secret":"made-up"}`,

		"secrets.txt":     "wandb_key: " + madeUpKey,
		"aws_credentials": "aws_secret_access_key=" + madeUpKey,
		"db-secrets.yaml": "db:\n  password: made-up",
		"token.json":      `{"scopes":[],"token":"ya29.made-up"}`,
		"clearml.conf":    `api { credentials {"secret_key": "made-up"} }`,
		"prod.env":        "WANDB_KEY=" + madeUpKey,
		"mysql.env":       "MYSQL_PWD=made-up-0815",
		"setenv.sh":       "export HF_TOKEN=hf_" + madeUpKey,
		"signing.key":     "/" + madeUpKey,
		"url.env":         "DATABASE_URL=postgres://u:pw@db/runs",
		"db.env":          "DB_PASSWORD=S3cr!t-long",
		"dist.env":        "HF_TOKEN=hf_" + madeUpKey,
		"dist_train.env":  "HF_TOKEN=hf_" + madeUpKey,
		".env_setup.sh":   "module load cuda\nexport HF_TOKEN=hf_" + madeUpKey,
	} {
		wide, _ := utf16.String(content)
		for form, saved := range map[string]string{"plain": content, "BOM and CRLF": "\ufeff" + strings.ReplaceAll(content, "\n", "\r\n"), "UTF-16": wide} {
			if !isFound(name, saved) {
				t.Errorf("%s (%s) was not recognized as a credential", name, form)
			}
		}
	}
	if !isFound("key.bin", s.der) {
		t.Error("a key in DER format was not recognized as a credential")
	}
}

func TestExamine_AcceptsCorrectProjects(t *testing.T) {
	s := newSamples(t)
	header, _, _ := strings.Cut(s.pem, "\n")
	footer := strings.Replace(header, "BEGIN", "END", 1)
	for name, content := range map[string]string{
		".env.example":        "HF_TOKEN=your-token-here",
		".env.local.template": "",
		"sample.env":          "API_KEY=change-me",
		"train.env":           "MAX_TOKENS=10000000\nPAD_TOKEN=<pad>\nHF_TOKEN=$HF_TOKEN\nWANDB_API_KEY=\nMODEL=bert-base",
		".env/pyvenv.cfg":     "home = /usr/bin",
		".env/bin/activate":   "export VIRTUAL_ENV",
		".environment":        "",
		".npmrc":              "//registry.example/:_authToken=${NPM_TOKEN}",
		".azure/tests.yml":    "trigger: none",
		".ssh/id_rsa.pub":     "ssh-rsa AAAA",
		".ssh/known_hosts":    "host ssh-rsa AAAA",
		"public.key":          "AAAA",
		"verify.key":          s.public,
		"ca.pem":              encode("CERTIFICATE", []byte(s.der), nil),
		"tokenizer.json":      `{"pad_token": "padding"}`,
		"eos_token.txt":       "</s>",
		"train.token":         "the cat sat\non the mat\n",
		"talk.key":            "PK\x03\x04\x14\x00",
		"old.key/Index.zip":   "PK\x03\x04",
		"token.py":            "pass",
		"secrets.py":          "token = generate_token()",
		"labels.txt":          "0 1 2",
		"parse.py":            `BEGIN = "` + header + `"` + "\nEND = \"" + footer + `"`,
		"README.md":           "Any token works, such as any:\n" + header + "\nMIIEvQIBADANBgkqhkiG9w0BAQEFAASC...\n" + footer,

		".env":                    "\n",
		".env.dist":               "HF_TOKEN=made-up",
		".env_setup.sh":           "module load cuda",
		".env.yml":                "name: train\ndependencies:\n  - python=3.12",
		"tokens.txt":              "hello",
		"special_tokens_map.json": `{"pad_token": "padding"}`,
		"added_tokens.json":       `{"bos_token": "<|begin_of_text|>"}`,
		"token.json":              `{"eos_token":"endoftext","token":12,"tokens":13}`,
		"token_classification.py": "token = tokens_of_line[0]",
		"keypoints.json":          `{"key": "left_shoulder_of_the_player"}`,
		"env.yaml":                "obs_key: robot0_eye_in_hand_image",
		"data_env.sh":             "S3_KEY=datasets/imagenet/train.tar\nOLDPWD=somewhere/else",
		"answer_key.txt":          strings.Repeat("ABCD", 10),
		"client_secret_flow.go":   "secret = options.Value",
		"sort_key.txt":            "timestamp",
		"credentials.py":          `password = os.environ["PASSWORD"]`,
		"secrets.sh":              "export HF_TOKEN=$HF_TOKEN\nexport API_KEY=$(cat ~/key)\nexport SSH_KEY=/home/first/.ssh/id_ed25519",
		"hf_token.txt":            "your-token-here",
		"prod.env":                "HF_TOKEN=your-token-here\nMETRIC_KEY=eval_loss\nDB=postgres://u:${PW}@db:5432/a\nURL=http://host:80/a@b",

		".env/lib/python3.12/site-packages/tornado/test/test.key": s.pem,
		"conda/lib/python3.11/test/keycert.pem":                   s.pem,
		"web/node_modules/a/.env":                                 "made-up",
	} {
		if isFound(name, content) {
			t.Errorf("%s was mistaken for a credential", name)
		}
	}
}
