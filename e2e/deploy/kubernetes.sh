# shellcheck shell=bash
# Sourced by check. Applies the manifests to a control plane without nodes, which admits pods but does not run them.

start_control_plane() {
	local dir=${work:?}/kubernetes token
	mkdir "$dir"
	token=$(openssl rand -hex 16)
	echo "$token,admin,admin,system:masters" >"$dir/tokens.csv"
	openssl genrsa -out "$dir/accounts.key" 2048 2>/dev/null

	start etcd etcd --data-dir "$dir/etcd"
	start kube-apiserver kube-apiserver --etcd-servers http://127.0.0.1:2379 --cert-dir "$dir" --token-auth-file "$dir/tokens.csv" \
		--bind-address 127.0.0.1 --advertise-address 127.0.0.1 --endpoint-reconciler-type none --service-cluster-ip-range 10.0.0.0/24 \
		--service-account-issuer https://localhost --service-account-key-file "$dir/accounts.key" \
		--service-account-signing-key-file "$dir/accounts.key"

	{
		kubectl config set-cluster local --server https://127.0.0.1:6443 --certificate-authority "$dir/apiserver.crt"
		kubectl config set-credentials admin --token "$token"
		kubectl config set-context local --cluster local --user admin --namespace aquifer
		kubectl config use-context local
	} >/dev/null
	await kubectl get --raw /readyz

	start kube-controller-manager kube-controller-manager --kubeconfig "$HOME/.kube/config" --secure-port 0 --leader-elect=false \
		--controllers serviceaccount,statefulset,deployment,replicaset
}

# A warning reports a deprecated field, or a pod template that the security level would reject.
strict_apply() {
	kubectl apply --server-side --validate=strict --warnings-as-errors "$@"
}

has_pods() {
	[[ $(kubectl get pods --selector "app.kubernetes.io/name=$1" --output name | wc -l) == "$2" ]]
}

check_kubernetes() {
	start_control_plane
	kubectl apply --server-side --filename "$CRDS"
	kubectl wait --for condition=Established --timeout 2m --filename "$CRDS"
	kubectl create namespace aquifer
	kubectl label namespace aquifer pod-security.kubernetes.io/{enforce,warn}=restricted

	strict_apply --kustomize deploy/k8s
	strict_apply --filename deploy/k8s/httproute.yaml
	strict_apply --kustomize deploy/sidecar

	# The security level only warns of a template. It is enforced when a controller creates the pod.
	await has_pods aquifer 3
	await has_pods my-app 1
}
