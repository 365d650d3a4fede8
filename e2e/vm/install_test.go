package vm

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
)

const (
	installPage = "../../docs/operate/install.md"
	// aclSection is left to TestManual, because the VM's Consul and Nomad have no ACLs.
	aclSection = "Consul and Nomad ACLs"
	// secretsDir is where the page creates the credentials, and runs its later commands.
	secretsDir = "/root/gangd-secrets"
)

var (
	fencedBlock = regexp.MustCompile("(?ms)^```(\\w+)(?: title=\"([^\"]+)\")?\n(.*?)^```$")
	debCommand  = regexp.MustCompile("(?m)^\\| \\.deb \\| `(.*?)` \\|")
	// oneHost adapts the page to a cluster of one host, and shrinks the video for an emulated CPU.
	oneHost = strings.NewReplacer("10.0.0.5", guestIP, "10.0.0.2", guestIP, "-node gpu-01", "-node vm", "gpus_per_node = 1", "gpus_per_node = 2",
		"--retry 30", "--retry 600", "{ prompt =", "{ steps = 2, frames = 2, clips = 1, width = 64, height = 64, prompt =")
)

// inProse holds commands for the steps that the page describes only in prose. Each runs after the blocks of its
// section. The previous release's example has the node's credentials in comments.
var inProse = map[string]string{
	"Connect the GPU nodes": `sed -i -e '/# meta {/,/# }/s/# //' -e '/^  config {/a nvml = "mock:dgxh100"\nmock_node = "vm"' /etc/nomad.d/gangd.hcl
sed -i -E 's/# (gangd_token_file|gangd_ca_file)/\1/' /etc/nomad.d/gangd.hcl
chmod 711 /opt/nomad`,
	"Load the plugins": `until gangd nodes -json 2>&1 | tr -d ' \n' | grep -q '"state":"ready".*"free":8'; do sleep 2; done`,
}

// installScript turns the installation page into a script. If until is set, the script ends before that section.
func installScript(t *testing.T, until string) string {
	page, err := os.ReadFile(installPage)
	if err != nil {
		t.Fatal(err)
	}
	install := debCommand.FindSubmatch(page)
	if install == nil {
		t.Fatalf("%s has no command for the .deb", installPage)
	}
	script := string(install[1]) + "\n"
	for section := range strings.SplitSeq(string(page), "\n## ") {
		heading, _, _ := strings.Cut(section, "\n")
		if heading == until {
			break
		}
		if heading == aclSection {
			continue
		}
		for _, block := range fencedBlock.FindAllStringSubmatch(section, -1) {
			switch language, file, text := block[1], block[2], oneHost.Replace(block[3]); {
			case file != "":
				script += fmt.Sprintf("cat >%s <<'END_OF_BLOCK'\n%sEND_OF_BLOCK\n", file, text)
			case language == "hcl":
				t.Fatalf("%s: this block has no title that names its file:\n%s", installPage, text)
			case language == "sh" && !strings.Contains(text, "systemd-sysusers"): // that step is for hosts without the .deb
				script += text
			}
		}
		if commands := inProse[heading]; commands != "" {
			script += commands + "\n"
		}
	}
	return script
}

// This runs without a VM, so that CI notices when the page and the script drift apart.
func TestInstallScript_CoversThePage(t *testing.T) {
	script := installScript(t, "")
	wanted := []string{
		"apt-get install", "-m 700 /mnt/shared/gangd\n", "cat >/etc/gangd.d/agent.hcl", "/etc/gangd.d/policy.hcl\n",
		"systemctl enable --now gangd\n", "systemctl restart nomad\n", "gangd doctor", "gpus_per_node = 2", "steps = 2",
		"cd gangd-secrets\n", "operator_token_file", "gangd token create -node vm ",
	}
	for _, commands := range inProse {
		wanted = append(wanted, commands)
	}
	for _, want := range wanted {
		if !strings.Contains(script, want) {
			t.Errorf("the script lacks %q:\n%s", want, script)
		}
	}
	if strings.Contains(script, " acl ") {
		t.Errorf("the script needs ACLs:\n%s", script)
	}
}

// prepareHost installs Nomad, Consul and the NFS export, once.
func (m machine) prepareHost() {
	if _, err := m.try("test -e /etc/systemd/system/nomad.service"); err == nil {
		return
	}
	m.run("systemctl is-system-running --wait || true")
	m.upload(*nomad, "/usr/bin/nomad")
	m.upload("../../.bin/consul", "/usr/bin/consul")
	m.upload("testdata/host.sh", "/root/host.sh")
	m.run("bash /root/host.sh")
}

// uploadPackage makes a .deb the only one in root's home directory.
func (m machine) uploadPackage(deb string) {
	m.run("rm -f /root/gangd_*.deb")
	m.upload(deb, "/root/gangd_test.deb")
}

// install erases the cluster, and follows the installation page up to a section. It returns the output.
func (m machine) install(deb, until string) string {
	m.run(`rm -f /root/installed
if [[ -e /usr/bin/gangd ]]; then
	[[ ! -e /lib/systemd/system/gangd-shutdown.service ]] || /usr/lib/gangd/plugins/gangd-driver shutdown -timeout 0s
	dpkg --purge gangd
fi
systemctl stop nomad consul
findmnt --list --noheadings --output TARGET | sed -n '\,^/srv/alloc/,p' | tac | xargs -r umount
find /opt /srv/alloc /mnt/shared -mindepth 1 -delete
rm -rf /etc/gangd.d /etc/nomad.d/gangd* /run/gangd ` + secretsDir + `
systemctl start consul nomad`)
	m.retryUntilSuccess("curl -fsS $NOMAD_ADDR/v1/operator/scheduler/configuration")
	m.uploadPackage(deb)
	out := m.run(installScript(m.T, until))
	m.connect()
	m.run(`sed -i 's/templates = \["custom"/&, "jobspec", "on-nfs", "parking"/' /etc/gangd.d/policy.hcl
systemctl reload gangd`)
	m.registerJobspec()
	return out
}

func (m machine) registerJobspec() {
	m.run("nomad job run -var cpu_per_gpu=100 -var memory_per_gpu=128 /usr/share/gangd/jobspecs/jobspec/jobspec.nomad.hcl")
}

// installCurrent installs this tree's package in a new VM, and updates it in one that was kept.
func (m machine) installCurrent() {
	info, err := os.Stat(*currentDeb)
	m.must(err)
	stamp := fmt.Sprint(info.ModTime().UnixNano())
	switch installed, err := m.try("cat /root/installed"); {
	case err != nil:
		m.prepareHost()
		out := m.install(*currentDeb, "")
		m.Log(out)
		m.requireText("the output", out, "No problems found.")
		m.requireText("boat.mp4", m.run("ffprobe "+secretsDir+"/boat.mp4"), "Video: h264")
	case installed != stamp:
		m.uploadPackage(*currentDeb)
		m.run("dpkg --install gangd_*.deb; systemctl restart gangd nomad")
	}
	m.connect()
	m.run("echo " + stamp + " >/root/installed")
}
