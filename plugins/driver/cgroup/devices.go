package cgroup

import (
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"strconv"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"github.com/cilium/ebpf/link"
	"golang.org/x/sys/unix"
)

// AnyMinor stands for all devices of a major number.
const AnyMinor = math.MaxUint32

// Device is the number of a device file, which is what the kernel goes by: its
// path says nothing, and a container may have files of its own.
type Device struct {
	Block        bool // else a character device
	Major, Minor uint32
}

// String is the form that version 1 takes.
func (d Device) String() string {
	kind, minor := "c", strconv.FormatUint(uint64(d.Minor), 10)
	if d.Block {
		kind = "b"
	}
	if d.Minor == AnyMinor {
		minor = "*"
	}
	return fmt.Sprintf("%s %d:%s", kind, d.Major, minor)
}

// AllowDevices lets the processes of the group open these devices and no
// others, from now on; what is open stays so. Device files may be made as ever:
// launchers do that, and making one opens nothing. It is called once.
func (g Group) AllowDevices(devices []Device) error {
	var err error
	switch {
	case g.Devices != "":
		err = allowV1(g.Devices, devices)
	case g.V2 != "":
		err = allowV2(g.V2, devices)
	default:
		err = errors.New("no cgroup hierarchy supports it")
	}
	if err != nil {
		return fmt.Errorf("restrict cgroup device access: %w", err)
	}
	return nil
}

func allowV1(dir string, devices []Device) error {
	if err := os.WriteFile(filepath.Join(dir, "devices.deny"), []byte("a"), 0); err != nil {
		return err
	}
	rules := []string{"c *:* m", "b *:* m"}
	for _, d := range devices {
		rules = append(rules, d.String()+" rwm")
	}
	for _, rule := range rules { // the file takes one at a time
		if err := os.WriteFile(filepath.Join(dir, "devices.allow"), []byte(rule), 0); err != nil {
			return fmt.Errorf("allow %s: %w", rule, err)
		}
	}
	return nil
}

// allowV2 attaches a program that the kernel asks at each open. It goes with
// the group.
func allowV2(dir string, devices []Device) error {
	program, err := ebpf.NewProgram(&ebpf.ProgramSpec{
		Name: "gangd_devices", Type: ebpf.CGroupDevice, Instructions: filter(devices), License: "MIT",
	})
	if err != nil {
		return err
	}
	defer program.Close() // the group holds it
	group, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer group.Close()
	return link.RawAttachProgram(link.RawAttachProgramOptions{
		Target: int(group.Fd()), Program: program, Attach: ebpf.AttachCGroupDevice,
		Flags: unix.BPF_F_ALLOW_MULTI, // those of groups above count too
	})
}

// filter answers 1 to what is allowed. It is asked with a struct
// bpf_cgroup_dev_ctx of three words: kind of device in the lower half and
// access in the upper half of the first, major and minor number.
func filter(devices []Device) asm.Instructions {
	const kind, access, major, minor = asm.R2, asm.R3, asm.R4, asm.R5
	code := asm.Instructions{
		asm.LoadMem(kind, asm.R1, 0, asm.Word),
		asm.Mov.Reg(access, kind),
		asm.And.Imm(kind, 0xffff),
		asm.RSh.Imm(access, 16),
		asm.LoadMem(major, asm.R1, 4, asm.Word),
		asm.LoadMem(minor, asm.R1, 8, asm.Word),
		asm.JEq.Imm(access, unix.BPF_DEVCG_ACC_MKNOD, "allow"),
	}
	for i, d := range devices {
		of, next := int32(unix.BPF_DEVCG_DEV_CHAR), fmt.Sprintf("after %d", i)
		if d.Block {
			of = unix.BPF_DEVCG_DEV_BLOCK
		}
		code = append(code, asm.JNE.Imm(kind, of, next), asm.JNE.Imm(major, int32(d.Major), next))
		if d.Minor != AnyMinor {
			code = append(code, asm.JNE.Imm(minor, int32(d.Minor), next))
		}
		code = append(code, asm.Ja.Label("allow"), asm.Mov.Reg(asm.R0, kind).WithSymbol(next)) // a jump needs an instruction to go to
	}
	return append(code,
		asm.Mov.Imm(asm.R0, 0), asm.Return(),
		asm.Mov.Imm(asm.R0, 1).WithSymbol("allow"), asm.Return(),
	)
}
