"""Control planes, a kubelet, and the mistakes that people make in them."""
