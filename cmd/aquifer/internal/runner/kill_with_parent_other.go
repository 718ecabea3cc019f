//go:build !linux

package runner

import "syscall"

func killWithParent() *syscall.SysProcAttr { return new(syscall.SysProcAttr) }
