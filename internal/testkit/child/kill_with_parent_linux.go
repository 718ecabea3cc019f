package child

import "syscall"

// killWithParent returns attributes that make the kernel kill the subprocess when its parent dies.
func killWithParent() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
}
