"""Operations on etcd that several parts of e2d share. They work with any client."""
