CREATE TABLE public.holt_store (
    kind text NOT NULL,
    key bytea NOT NULL,
    token bigint NOT NULL,
    data bytea DEFAULT '\x'::bytea NOT NULL,
    due_ms bigint,
    lease_until timestamp with time zone
);
ALTER TABLE public.holt_store ALTER COLUMN token ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME public.holt_store_token_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);
CREATE TABLE public.target (
    kind text NOT NULL,
    key bytea NOT NULL,
    token bigint NOT NULL,
    data bytea DEFAULT '\x'::bytea NOT NULL,
    due_ms bigint,
    lease_until timestamp with time zone
);
ALTER TABLE public.target ALTER COLUMN token ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME public.target_token_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);
INSERT INTO public.holt_store (kind, key, token, data, due_ms, lease_until) OVERRIDING SYSTEM VALUE VALUES ('$holt_nodes', '\x00030750f9f29c5500005bab0000000000000001', 2, '\x01000b686f6c745f63745f6c6f748f9075a97c5347016a75287cfa9714d5', NULL, '2027-01-05 13:01:52.336601+00');
INSERT INTO public.holt_store (kind, key, token, data, due_ms, lease_until) OVERRIDING SYSTEM VALUE VALUES ('$holt_pollers', '\x686f6c745f63745f6c6f74', 1, '\x', NULL, '2027-01-05 13:01:43.303111+00');
INSERT INTO public.holt_store (kind, key, token, data, due_ms, lease_until) OVERRIDING SYSTEM VALUE VALUES ('holt_ct_lot', '\x6101', 8, '\x686f6c7401a4dc42d48368056101740000000177057072696365610177046e6f6e6574000000006100', NULL, NULL);
INSERT INTO public.holt_store (kind, key, token, data, due_ms, lease_until) OVERRIDING SYSTEM VALUE VALUES ('holt_ct_lot', '\x6102', 9, '\x686f6c7401d8bd670f8368056101740000000177057072696365610277046e6f6e6574000000006100', NULL, NULL);
INSERT INTO public.holt_store (kind, key, token, data, due_ms, lease_until) OVERRIDING SYSTEM VALUE VALUES ('$holt_copies', '\x686f6c745f63745f6c6f74', 7, '\x0183680277056d6f76656468036d00000010b0ce0083ff1edf965ef9dba59da282ea772a686f6c745f746573745f32333235395f313230325f3130303731363630335f31406c6f63616c686f73746c00000001770b686f6c745f63745f6c6f746a', NULL, NULL);
INSERT INTO public.holt_store (kind, key, token, data, due_ms, lease_until) OVERRIDING SYSTEM VALUE VALUES ('$holt_nodes', '\x00030750fa07c73600005bad0000000000000001', 10, '\x01000a24686f6c745f6c6566748f9075a97c5347010000000000000000', NULL, '2027-01-05 13:01:53.723832+00');
INSERT INTO public.target (kind, key, token, data, due_ms, lease_until) OVERRIDING SYSTEM VALUE VALUES ('holt_ct_lot', '\x6101', 1099512627778, '\x686f6c7401a4dc42d48368056101740000000177057072696365610177046e6f6e6574000000006100', NULL, NULL);
INSERT INTO public.target (kind, key, token, data, due_ms, lease_until) OVERRIDING SYSTEM VALUE VALUES ('holt_ct_lot', '\x6102', 1099512627779, '\x686f6c7401d8bd670f8368056101740000000177057072696365610277046e6f6e6574000000006100', NULL, NULL);
INSERT INTO public.target (kind, key, token, data, due_ms, lease_until) OVERRIDING SYSTEM VALUE VALUES ('$holt_copies', '\x686f6c745f63745f6c6f74', 1099512627777, '\x008368027706636f7069656468036d00000010b0ce0083ff1edf965ef9dba59da282ea772a686f6c745f746573745f32333235395f313230325f3130303731363630335f31406c6f63616c686f73746c00000001770b686f6c745f63745f6c6f746a', NULL, NULL);
SELECT pg_catalog.setval('public.holt_store_token_seq', 10, true);
SELECT pg_catalog.setval('public.target_token_seq', 1099512627779, true);
ALTER TABLE ONLY public.holt_store
    ADD CONSTRAINT holt_store_pkey PRIMARY KEY (kind, key);
ALTER TABLE ONLY public.target
    ADD CONSTRAINT target_pkey PRIMARY KEY (kind, key);
CREATE INDEX holt_store_kind_due_ms_key_idx ON public.holt_store USING btree (kind, due_ms, key) WHERE (due_ms IS NOT NULL);
CREATE INDEX target_kind_due_ms_key_idx ON public.target USING btree (kind, due_ms, key) WHERE (due_ms IS NOT NULL);
