package runner

import "syscall"

// killWithParent passes on SIGKILL, which no process can catch and forward.
func killWithParent() *syscall.SysProcAttr { return &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL} }
