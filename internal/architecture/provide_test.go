package architecture

import (
	"os/exec"
	"strings"
	"testing"
)

// aptWithConsul runs a copy of .tools/provide in the directory $1, where apt's only source has a consul package of
// version $2. The copy lacks build-program, so any build fails.
const aptWithConsul = `
mkdir -p "$1"/{.tools/consul,package/DEBIAN,package/usr/bin,repository,lists/partial,empty}
cp ../../.tools/{provide,cache} "$1/.tools"
cd "$1"
touch .tools/{consul/go.mod,build-program} status

printf '#!/bin/sh\necho Consul v%s\n' "$2" >package/usr/bin/consul
chmod 755 package/usr/bin/consul package/DEBIAN
printf 'Package: consul\nVersion: %s-1\nArchitecture: all\nMaintainer: none\nDescription: stand-in\n' "$2" >package/DEBIAN/control
dpkg-deb --build package repository/consul.deb
{
	cat package/DEBIAN/control
	echo "Filename: ./consul.deb"
	echo "Size: $(stat -c %s repository/consul.deb)"
	echo "SHA256: $(sha256sum repository/consul.deb | cut -d ' ' -f 1)"
} >repository/Packages

echo "deb [trusted=yes] copy:$1/repository ./" >sources.list
cat >apt.conf <<END
Dir::Etc { SourceList "$1/sources.list"; SourceParts "$1/empty"; Parts "$1/empty"; };
Dir::State { Lists "$1/lists"; Status "$1/status"; };
Dir::Cache "$1/empty";
END
export APT_CONFIG=$1/apt.conf GANGD_TOOLS_CACHE=$1/cache
apt-get update -qq

type() { :; } # hides a consul on PATH
export -f type
.tools/provide consul
.bin/consul
`

func TestProvide_UnpacksAptsPackage(t *testing.T) {
	out, err := exec.CommandContext(t.Context(), "bash", "-ec", aptWithConsul, "bash", t.TempDir(), "1.21.0").CombinedOutput()
	if err != nil || !strings.HasSuffix(string(out), "Consul v1.21.0\n") {
		t.Errorf("want the package's binary in .bin: %v\n%s", err, out)
	}
}

func TestProvide_BuildsIfAptsPackageIsTooOld(t *testing.T) {
	out, err := exec.CommandContext(t.Context(), "bash", "-ec", aptWithConsul, "bash", t.TempDir(), "1.8.7").CombinedOutput()
	if err == nil || !strings.Contains(string(out), "building consul failed") {
		t.Errorf("want an attempt to build Consul: %v\n%s", err, out)
	}
}
