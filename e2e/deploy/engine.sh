# shellcheck shell=bash
# Sourced by check. Builds images from local programs with the caller's Docker or Podman, so that nothing is pulled.

find_engine() {
	for engine in docker podman; do
		! "$engine" info >/dev/null 2>&1 || return 0
	done
	fail "neither Docker nor Podman answers"
}

find_compose() {
	compose=(docker compose)
	"${compose[@]}" version >/dev/null 2>&1 || compose=(docker-compose)
	"${compose[@]}" version >/dev/null || fail "Docker Compose is not installed"
}

# add_program ROOT PROGRAM copies a program and its shared libraries into an image's root.
add_program() {
	local library
	install -D -t "$1/usr/bin" "$2"
	for library in $(ldd "$2" 2>/dev/null | grep -o '/[^ )]*'); do
		if [[ $library == "$TOOLS"/* ]]; then
			install -D -t "$1/usr/lib" "$library"
		else
			install -D "$library" "$1$library"
		fi
	done
}

# import_image NAME USER COMMAND PROGRAM... builds an image of programs. COMMAND is a JSON array.
import_image() {
	local root=${work:?}/root program
	install -d -m 755 "$root" "$root/etc"
	install -d -m 1777 "$root/tmp"
	install -m 666 -t "$root/etc" deploy/etc/* e2e/deploy/gitea.ini # Gitea adds its secrets to its file
	for program in /bin/true "${@:4}"; do # true brings the loader, which ldd omits for a program without libraries
		add_program "$root" "$program"
	done
	defer "$engine" rmi "$1"
	tar --create --directory "$root" . |
		"$engine" import --change "USER $2" --change "CMD $3" --change 'ENV PATH=/usr/bin' --change 'ENV HOME=/tmp' - "$1" >/dev/null
	rm -rf "$root"
}

# prepare_images builds the node's image, and the one with Gitea and its visitors. It also copies the recipes, which checks may edit.
prepare_images() {
	[[ -z ${recipes:-} ]] || return 0
	find_engine
	recipes=$work/recipes
	images=${REGISTRY:-localhost}/aquifer-e2e
	export AQUIFER_IMAGE=$images:$$ APP_IMAGE=$images-gitea:$$

	mkdir -p "$recipes/bin/image/data"
	cp -r Makefile compose.yaml .env deploy "$recipes"
	add_program "$recipes/bin/image/root" "$TOOLS/bin/aquifer"
	defer "$engine" rmi "$AQUIFER_IMAGE" "$AQUIFER_IMAGE-node"
	BUILDAH_FORMAT=docker make --silent --directory "$recipes" --old-file image-files image \
		IMAGE="$AQUIFER_IMAGE" IMAGE_BUILD="$engine build --quiet"
	import_image "$APP_IMAGE" 65532 '["gitea", "web", "--work-path", "/tmp", "--config", "/etc/gitea.ini"]' \
		"$TOOLS"/conda/bin/{gitea,git} "$TOOLS/bin/visitors"
}

# publish_images makes those two images available to the cluster.
publish_images() {
	local image
	for image in "$AQUIFER_IMAGE" "$APP_IMAGE"; do
		if [[ -n $REGISTRY ]]; then
			"$engine" push "$image"
		elif [[ -n $IMAGE_LOAD ]]; then
			"$engine" save "$image" | sh -c "$IMAGE_LOAD"
		else
			fail "set REGISTRY to a registry that the cluster pulls from, or IMAGE_LOAD to a command that loads an archive into it"
		fi
	done
}
