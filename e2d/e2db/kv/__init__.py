"""
Keys and values in etcd: calls, transactions, scans and events. It knows no tables.
"""
